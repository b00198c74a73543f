//! A Redis Cluster: three masters that divide the hash slots among themselves.

use super::{PROGRAM, Redis};
use crate::Error;
use crate::port::on_free_ports;
use crate::supervised::{NODES, nodes_of_a_cluster, poll};

const SLOTS: usize = 16384;

/// A node counts as failed after this many milliseconds without an answer. The time is short enough
/// for a test to wait for it, and long enough to avoid false alarms on a busy machine.
const NODE_TIMEOUT: &str = "3000";

/// A cluster of three Redis masters, without replicas and without persistence. Node 0 has the first
/// third of the hash slots, node 1 has the second third, and node 2 has the rest.
///
/// A restarted node has lost its keys, but is still part of the cluster. If a node is down, the
/// others refuse every command on keys (`CLUSTERDOWN`) as soon as they have noticed the failure.
#[derive(Debug)]
pub struct RedisCluster {
    nodes: [Redis; NODES],
}

nodes_of_a_cluster!(RedisCluster, Redis);

impl RedisCluster {
    /// Starts the nodes, and returns once all of them report that the cluster is complete. That
    /// takes Redis about three seconds.
    ///
    /// # Errors
    ///
    /// As [`Redis::start`].
    pub fn start() -> Result<Self, Error> {
        let nodes = [start_node()?, start_node()?, start_node()?];
        for (n, node) in nodes.iter().enumerate() {
            // Each node gets a configuration epoch of its own. Otherwise the nodes would first have
            // to resolve the conflict between equal epochs.
            node.command(&["CLUSTER", "SET-CONFIG-EPOCH", &(n + 1).to_string()])?;
            let slots: Vec<_> = slots(n).map(|slot| slot.to_string()).collect();
            let slots = slots.iter().map(String::as_str);
            node.command(&["CLUSTER", "ADDSLOTS"].into_iter().chain(slots).collect::<Vec<_>>())?;
        }
        let (ip, port) = (nodes[0].addr().ip().to_string(), nodes[0].addr().port().to_string());
        for node in &nodes[1..] {
            node.command(&["CLUSTER", "MEET", &ip, &port])?;
        }
        let cluster = Self { nodes };
        cluster.wait_complete()?;
        cluster.nodes.iter().try_for_each(Redis::settle)?;
        Ok(cluster)
    }

    /// Starts a replica of a node, and returns once it has copied the data and all nodes know it.
    ///
    /// # Errors
    ///
    /// As [`Redis::start`].
    pub fn start_replica(&self, node: usize) -> Result<Redis, Error> {
        let replica = start_node()?;
        let master = &self.nodes[node];
        for node in &self.nodes {
            replica.command(&["CLUSTER", "MEET", "127.0.0.1", &node.addr().port().to_string()])?;
        }
        let id = master.command(&["CLUSTER", "MYID"])?;
        let id = id.lines().nth(1).unwrap_or_default();
        replica.process.wait_ready(|| replica.command(&["CLUSTER", "REPLICATE", id]).is_ok())?;
        replica.wait_following(master)?;
        self.wait_replica_known(&replica)?;
        Ok(replica)
    }

    /// Waits until all nodes know `replica` as a replica. Only then do they vote
    /// for it.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] if that takes more than 2 minutes.
    pub fn wait_replica_known(&self, replica: &Redis) -> Result<(), Error> {
        let addr = format!("{}@", replica.addr());
        // At first, a node lists the replica with "-" in place of its master.
        let has_master = |line: &str| line.contains("slave ") && !line.contains("slave -");
        let is_it = |line: &str| line.contains(&addr) && has_master(line);
        let knows = |node: &Redis| {
            node.command(&["CLUSTER", "NODES"]).is_ok_and(|nodes| nodes.lines().any(is_it))
        };
        replica.process.wait_ready(|| self.nodes.iter().all(knows))
    }

    /// Returns the nodes' URLs. A client needs only one of the URLs to find the other nodes.
    #[must_use]
    pub fn urls(&self) -> [String; NODES] {
        self.nodes.each_ref().map(Redis::url)
    }

    /// Returns the index of the node that serves this key.
    ///
    /// # Errors
    ///
    /// If the first node does not answer.
    pub fn node_of(&self, key: &str) -> Result<usize, Error> {
        let reply = self.nodes[0].command(&["CLUSTER", "KEYSLOT", key])?;
        let slot = reply.trim().strip_prefix(':').and_then(|slot| slot.parse().ok());
        let node = slot.and_then(|slot| (0..NODES).find(|n| slots(*n).contains(&slot)));
        node.ok_or_else(|| not_ready(reply))
    }

    /// Waits until every node reports that the cluster is complete, for example after a restart.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] if that takes more than 30 seconds.
    pub fn wait_complete(&self) -> Result<(), Error> {
        let knows_all = |info: String| {
            let known = format!("cluster_known_nodes:{NODES}");
            ["cluster_state:ok", &known].iter().all(|said| info.lines().any(|line| line == *said))
        };
        let info = |node: &Redis| node.command(&["CLUSTER", "INFO"]);
        if poll(|| self.nodes.iter().all(|node| info(node).is_ok_and(knows_all))) {
            return Ok(());
        }
        let said = self.nodes.iter().map(|node| info(node).unwrap_or_else(|e| e.to_string()));
        Err(not_ready(said.collect::<Vec<_>>().join("\n")))
    }
}

fn start_node() -> Result<Redis, Error> {
    on_free_ports(|[addr]| {
        Redis::start_at(addr, |_| {
            let args = ["--cluster-enabled", "yes", "--cluster-node-timeout", NODE_TIMEOUT];
            let at_once = ["--repl-diskless-sync-delay", "0"];
            Ok(args.into_iter().chain(at_once).map(Into::into).collect())
        })
    })
}

/// Returns the `n`-th share of the slots.
fn slots(n: usize) -> std::ops::Range<usize> {
    n * SLOTS / NODES..(n + 1) * SLOTS / NODES
}

fn not_ready(log: String) -> Error {
    Error::NotReady { program: PROGRAM.name, log }
}
