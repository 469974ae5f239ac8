//! Which streams each query reads, and how results flow from stream to stream. `time/` derives its watermarks from
//! this.

pub(crate) mod flows;
pub(crate) mod root_paths;
pub(crate) mod stream_sets;
