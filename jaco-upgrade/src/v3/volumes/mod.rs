pub(crate) mod group;
pub(crate) mod restores;
pub(crate) mod standby;
pub(crate) mod transfers;
pub(crate) mod undo;
pub(crate) mod unprotected;
