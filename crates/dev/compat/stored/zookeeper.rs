//! The nodes of leases in ZooKeeper. A fence is the number of the transaction that created the
//! node.

use std::fs;
use std::path::Path;

use lockset::open_server;
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;
use zookeeper_client::{Acls, Client, CreateMode, Error};

use crate::Result;
use crate::locks::{self, Can};
use crate::slots;

const NODES: &str = "zookeeper.json";
const ROOT: &str = "/lockset";
const SLOTS: &str = "/lockset-slots";

#[derive(Serialize, Deserialize)]
struct Stored {
    /// The latest fence of [`locks::FREE`].
    fence: u64,
    /// In order of creation.
    nodes: Vec<Node>,
    /// The nodes of slots, in order of creation. 0.1.0 has none.
    #[serde(default)]
    slots: Vec<Node>,
}

#[derive(Serialize, Deserialize)]
struct Node {
    path: String,
    data: String,
    created: i64,
}

pub(crate) fn make(dir: &Path) -> Result {
    let (server, runtime) = (servers::zookeeper()?, Runtime::new()?);
    let client = runtime.block_on(async {
        let client = Client::connect(&server.address).await?;
        raise(&client, 300).await.map(|()| client)
    })?;
    let locks = open_server(&server.url)?;
    let ttl = std::time::Duration::from_secs(60);
    slots::make(&locks)?;
    let (fence, _) = locks::fill(&locks, Can::AndCount, ttl)?;
    let nodes = runtime.block_on(nodes_below(&client, ROOT))?;
    let slots = runtime.block_on(nodes_below(&client, SLOTS))?;
    let stored = Stored { fence, nodes, slots };
    fs::write(dir.join(NODES), serde_json::to_string_pretty(&stored)? + "\n")?;
    Ok(())
}

pub(crate) fn check(dir: &Path) -> Result {
    let stored: Stored = serde_json::from_str(&fs::read_to_string(dir.join(NODES))?)?;
    let (server, runtime) = (servers::zookeeper()?, Runtime::new()?);
    runtime.block_on(async {
        let client = Client::connect(&server.address).await?;
        raise(&client, stored.nodes.last().map_or(0, |node| node.created)).await?;
        for Node { path, data, .. } in &stored.nodes {
            let (lock, _) = path.rsplit_once('/').expect("a path");
            client.mkdir(lock, &CreateMode::Container.with_acls(Acls::anyone_all())).await?;
            // The server appends a new sequence number to the path. An ephemeral node would be
            // removed at the end of this client's session, so this node is persistent.
            let unnumbered = path.trim_end_matches(|c: char| c.is_ascii_digit());
            let numbered = CreateMode::PersistentSequential.with_acls(Acls::anyone_all());
            client.create(unnumbered, data.as_bytes(), &numbered).await?;
        }
        let persistent = CreateMode::Persistent.with_acls(Acls::anyone_all());
        for Node { path, data, .. } in &stored.slots {
            let (job, _) = path.rsplit_once('/').expect("a path");
            client.mkdir(job, &persistent).await?;
            client.create(path, data.as_bytes(), &persistent).await?;
        }
        Ok::<_, Error>(())
    })?;
    let locks = open_server(&server.url)?;
    locks::goes_on_from(&locks, locks::FREE, stored.fence)?;
    slots::check(dir, &locks)?;
    locks::are_held(&locks, Can::AndCount)?;
    locks::is_told(&locks, 0)
}

/// Returns the grandchildren of `root`, in order of creation.
async fn nodes_below(client: &Client, root: &str) -> Result<Vec<Node>> {
    let mut nodes = Vec::new();
    for name in client.list_children(root).await? {
        for node in client.list_children(&format!("{root}/{name}")).await? {
            let path = format!("{root}/{name}/{node}");
            let (data, stat) = client.get_data(&path).await?;
            let data = String::from_utf8_lossy(&data).into_owned();
            nodes.push(Node { path, data, created: stat.czxid });
        }
    }
    nodes.sort_by_key(|node| node.created);
    Ok(nodes)
}

/// Changes a node until the number of the server's latest transaction is at least `number`.
async fn raise(client: &Client, number: i64) -> std::result::Result<(), Error> {
    let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
    let (mut stat, _) = client.create("/other", b"", &options).await?;
    while stat.mzxid < number {
        stat = client.set_data("/other", b"", None).await?;
    }
    Ok(())
}
