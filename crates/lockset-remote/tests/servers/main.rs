//! Tests of leases on real servers: the rules that apply to all kinds of servers, the features of
//! each kind, and the behavior under faults.
//!
//! Each test needs the features of the servers that it starts. So a build with the features of one
//! server needs no other server. The tests of Redis include those of Redlock, and need its feature.
#![cfg_attr(
    not(all(
        feature = "etcd-client",
        feature = "mysql",
        feature = "postgres",
        feature = "redis",
        feature = "zookeeper"
    )),
    allow(unused, reason = "some helpers are for the other servers")
)]

#[path = "../common/mod.rs"]
mod common;

#[cfg(all(
    feature = "etcd-tls",
    feature = "mysql-tls",
    feature = "postgres-tls",
    feature = "redis-tls"
))]
mod addresses;
#[cfg(all(
    feature = "etcd-tls",
    feature = "mysql-tls",
    feature = "postgres-tls",
    feature = "redis-tls"
))]
mod certificates;
mod conformance;
mod coordinators;
mod cuts;
mod dead_waiters;
#[cfg(feature = "etcd-client")]
mod etcd;
mod failovers;
mod faults;
mod fitting;
mod giving_up;
mod hosts;
mod logs;
#[cfg(feature = "mysql")]
mod mysql;
mod names;
mod obstacles;
#[cfg(feature = "postgres")]
mod postgres;
mod reasons;
#[cfg(feature = "redis")]
mod redis;
#[cfg(feature = "redis")]
mod redlock;
mod repeats;
mod rewriting;
mod rotation;
mod round_trips;
mod rules;
mod server;
mod traffic;
#[cfg(feature = "zookeeper")]
mod zookeeper;
