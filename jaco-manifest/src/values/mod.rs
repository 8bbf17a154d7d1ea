//! The names, errors and other plain values of a manifest. `jaco-core` re-exports them, since all
//! of JACO uses the same ones.

pub mod cidr;
pub mod error;
pub mod hash;
pub mod id;
pub mod image_reference;
pub mod notice;
pub mod path_spellings;
mod serde_text;
pub mod shell;
pub mod text;
pub mod time;
pub mod web_url;
