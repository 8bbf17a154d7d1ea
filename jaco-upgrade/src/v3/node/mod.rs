pub(crate) mod containers;

// Former paths, which programs may still use.
