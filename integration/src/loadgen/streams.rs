//! The streams over which a load reaches the service.
//! They also bring its blocks back.

pub(crate) mod direct;
pub(crate) mod direct_lane;
pub(crate) mod dues;
pub(crate) mod gateway;
pub(crate) mod lane;
mod link;
pub(crate) mod pacer;
pub(crate) mod quota;
pub(crate) mod receiver;
pub(crate) mod route;
pub(crate) mod shared;
pub(crate) mod stray;
