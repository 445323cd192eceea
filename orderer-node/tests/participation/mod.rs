//! The channel participation API over real connections, in front of a registrar that is told what to say.

mod over_tls;
mod reading;
mod real_osnadmin;
mod registrar;
mod server;
mod writing;
