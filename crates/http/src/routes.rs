//! The routes, one file per group.

mod batch;
mod body;
mod bounded;
pub(crate) mod changes;
mod collections;
mod commands;
pub(crate) mod conflicts;
mod dashboard;
pub(crate) mod data;
mod json;
pub(crate) mod keys;
mod operations;
mod ordered;
mod repairs;
mod runbook;
mod texts;

use crate::route::Route;

/// The route tables of all groups, in documentation order.
pub(crate) const TABLES: &[&[Route]] = &[
    data::ROUTES,
    collections::ROUTES,
    ordered::ROUTES,
    json::ROUTES,
    texts::ROUTES,
    bounded::ROUTES,
    keys::ROUTES,
    conflicts::ROUTES,
    batch::ROUTES,
    commands::ROUTES,
    changes::ROUTES,
    operations::ROUTES,
    repairs::ROUTES,
    runbook::ROUTES,
    dashboard::ROUTES,
];
