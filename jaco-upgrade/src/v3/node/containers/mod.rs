pub(crate) mod blobs;
