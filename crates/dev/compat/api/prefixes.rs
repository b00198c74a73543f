//! Prefixes and credentials of etcd, MySQL and ZooKeeper, since 0.1.2.

use std::path::Path;

use lockset::remote::etcd::Etcd;
use lockset::remote::mysql::Mysql;
use lockset::remote::zookeeper::ZooKeeper;

use crate::Result;

pub fn run() -> Result {
    let etcd = || Etcd::new("etcd://me@127.0.0.1:1?prefix=/shop/");
    let _: Etcd = etcd()?.with_prefix("/other/")?;
    assert!(etcd()?.with_password_file("").is_err());

    let mysql = || Mysql::new("mysql://me@127.0.0.1:1/db?prefix=shop_");
    let _: Mysql = mysql()?.with_prefix("other_")?;
    assert!(mysql()?.with_password_file(Path::new("")).is_err());
    assert!(mysql()?.with_client_certificate(b"", b"").is_err());

    let zookeeper = || ZooKeeper::new("zk://me@127.0.0.1:1/shop");
    assert!(zookeeper()?.with_password_file(String::new()).is_err());
    #[cfg(feature = "zookeeper-tls")]
    assert!(zookeeper()?.with_client_certificate(b"", b"").is_err());
    Ok(())
}
