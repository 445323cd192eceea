//! Runs asynchronous PostgreSQL connections from a thread that may block, on a runtime of their own.

use tokio::runtime::{Builder, Runtime};

pub struct Blocking(Option<Runtime>);

impl Blocking {
    pub fn new() -> std::io::Result<Self> {
        Ok(Self(Some(Builder::new_current_thread().enable_all().build()?)))
    }

    pub fn run<T>(&self, work: impl Future<Output = T>) -> T {
        self.0.as_ref().expect("only `drop` takes the runtime").block_on(work)
    }
}

impl Drop for Blocking {
    /// Shuts down in the background, because dropping a runtime inside another runtime panics.
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}
