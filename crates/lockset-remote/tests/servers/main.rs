//! Tests of leases on real servers: the rules that apply to all kinds of servers, the features of
//! each kind, and the behavior under faults.

#[path = "../common/mod.rs"]
mod common;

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
mod etcd;
mod failovers;
mod faults;
mod fitting;
mod mysql;
mod obstacles;
mod postgres;
mod redis;
mod redlock;
mod repeats;
mod rewriting;
mod round_trips;
mod rules;
mod server;
mod traffic;
mod zookeeper;
