//! Tests of the transport, with real certificates and sockets on loopback.
#![allow(clippy::unwrap_used, reason = "tests")]

mod authz;
mod ca;
mod codec;
mod duplex;
mod fixture;
mod golden;
mod join;
mod lifecycle;
mod mutual_tls;
mod streams;
