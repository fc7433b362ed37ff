//! Enums whose numbers are part of the format.

/// Defines an enum that is encoded as its number, and lists every variant of it.
macro_rules! numbered {
    (
        $(#[$meta:meta])*
        pub enum $name:ident { $($(#[$doc:meta])* $variant:ident = $number:literal,)+ }
    ) => {
        $(#[$meta])*
        #[repr(u8)]
        pub enum $name { $($(#[$doc])* $variant = $number,)+ }

        impl $name {
            /// All variants, in the order of their numbers.
            pub const ALL: [Self; [$($number),+].len()] = [$(Self::$variant),+];
        }

        codec::coded_enum!($name { $($number => $variant),+ });
    };
}
