//! What client connections may do, or take from others.

mod client_authorities;
mod isolation;
mod operator_limits;
mod stream_limits;
mod transport;
