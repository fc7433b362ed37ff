//! Builds Lua 5.1.5 from the sources in the `lua-src` package, with the changes in [`EDITS`].

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

// Only its C files are used. Depending on it makes Cargo fetch them.
use lua_src as _;

/// Replaces a text that occurs once in a source file.
struct Edit {
    file: &'static str,
    old: &'static str,
    new: &'static str,
}

const EDITS: [Edit; 4] = [
    // Hash every byte of a string, as Redis does. Lua samples 32, and compares all strings that
    // agree in those one by one: documents that differ only in an id take quadratic time.
    Edit { file: "lstring.c", old: "(l>>5)+1", new: "1" },
    // The parser joins two lists of jumps by walking to the end of the first, which is quadratic in
    // a chain of `or` or `elseif`. Their order does not matter, so walk the shorter one.
    Edit {
        file: "lcode.c",
        old: "int list = *l1;",
        new: "int list, a = *l1, b = l2;
              while (a != NO_JUMP && b != NO_JUMP) { a = getjump(fs, a); b = getjump(fs, b); }
              if (a != NO_JUMP) { a = *l1; *l1 = l2; l2 = a; }
              list = *l1;",
    },
    // Scripts convert ids, counts and times all the time, and `strtod` and `sprintf` take one to
    // three thousand instructions. Up to 14 digits, a natural number is exactly its digits.
    Edit {
        file: "lobject.c",
        old: "char *endptr;",
        new: "char *endptr; long long whole = 0; int i = 0;
              while (i < 14 && s[i] >= '0' && s[i] <= '9') whole = whole * 10 + (s[i++] - '0');
              if (i > 0 && s[i] == 0) { *result = cast_num(whole); return 1; }",
    },
    Edit {
        file: "lvm.c",
        old: "lua_number2str(s, n);",
        new: "if (n >= 1 && n < 1e14 && n == cast_num((long long)n)) {
                long long rest; int size = 0;
                for (rest = (long long)n; rest > 0; rest /= 10) size++;
                s[size] = 0;
                for (rest = (long long)n; rest > 0; rest /= 10) s[--size] = '0' + rest % 10;
              } else lua_number2str(s, n);",
    },
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let (original, edited) = (find_package(&out)?.join("lua-5.1.5"), out.join("source"));
    fs::create_dir_all(&edited)?;
    let mut files = Vec::new();
    for entry in fs::read_dir(&original)? {
        let name = entry?.file_name();
        let mut text = fs::read_to_string(original.join(&name))?;
        for Edit { file, old, new } in EDITS.iter().filter(|edit| name == edit.file) {
            assert_eq!(text.matches(old).count(), 1, "{file} has `{old}` once");
            text = text.replace(old, new);
        }
        fs::write(edited.join(&name), text)?;
        files.push(edited.join(name));
    }
    files.retain(|file| file.extension().is_some_and(|extension| extension == "c"));
    files.sort();
    let mut build = cc::Build::new();
    // `mlua` calls into the library and comes later among the linker's inputs, so it must be whole.
    build.link_lib_modifier("+whole-archive");
    build.define("LUA_USE_POSIX", None).opt_level(2).warnings(false);
    Ok(build.files(files).try_compile("lua5.1")?)
}

/// Returns the directory of `lua-src`, which has no function for that. Cargo is asked about a
/// package that needs nothing else: for this workspace it would download what only tests need.
fn find_package(out: &Path) -> Result<PathBuf, Box<dyn Error>> {
    let manifest = "[workspace]\n[package]\nname = 'probe'\nedition = '2024'\n\
                    [lib]\npath = 'lib.rs'\n[dependencies]\nlua-src = '=551.1.1'\n";
    fs::write(out.join("Cargo.toml"), manifest)?;
    let asked = Command::new(env::var("CARGO")?)
        .args(["metadata", "--offline", "--format-version=1", "--manifest-path"])
        .arg(out.join("Cargo.toml"))
        .output()?;
    if !asked.status.success() {
        return Err(String::from_utf8_lossy(&asked.stderr).into());
    }
    let metadata: serde_json::Value = serde_json::from_slice(&asked.stdout)?;
    let mut packages = metadata["packages"].as_array().into_iter().flatten();
    let package = packages.find(|package| package["name"] == "lua-src");
    let manifest = package.and_then(|package| package["manifest_path"].as_str());
    Ok(Path::new(manifest.ok_or("cargo does not know lua-src")?).with_file_name(""))
}
