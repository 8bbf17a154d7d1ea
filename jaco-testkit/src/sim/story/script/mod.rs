//! Stories as plain data.

pub(super) mod action;
pub(super) mod checkout;
pub(super) mod generator;
pub(super) mod shrink;
pub(super) mod text;
pub(super) mod words;
