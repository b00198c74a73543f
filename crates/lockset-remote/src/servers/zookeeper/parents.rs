//! Creates the missing parents of a node, and explains which permissions that takes.

use zookeeper_client::{Acl, Acls, AuthId, CreateMode, Error, Permission};

use super::ZooKeeper;
use super::connection::Session;
use crate::store::StoreError;

/// Creates `path` and its missing parents. `mode` is for the nodes below the URL's path.
///
/// The URL's path and the nodes above it are containers. The server removes them when they are
/// empty, which a user may not be allowed to do.
pub(super) async fn create(session: &Session, path: &str, mode: CreateMode) -> Result<(), Error> {
    let mut missing = vec![path];
    while let Some(&node) = missing.last() {
        match create_one(session, node, mode).await {
            Ok(()) | Err(Error::NodeExists) => drop(missing.pop()),
            Err(Error::NoNode) if node != "/" => missing.push(parent(node)),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Adds the nodes and permissions that a store needs to a refusal for lack of a permission.
pub(super) async fn advised(store: &ZooKeeper, error: StoreError) -> StoreError {
    let cause = core::error::Error::source(&error).and_then(|cause| cause.downcast_ref());
    let Some(denied @ Error::NoAuth) = cause else { return error };
    let chroot = &store.sessions.ensemble.chroot;
    let mut nearest = if chroot.is_empty() { "/" } else { chroot };
    if let Some(session) = store.sessions.connected_now() {
        while nearest != "/" && matches!(session.client.check_stat(nearest).await, Ok(None)) {
            nearest = parent(nearest);
        }
    }
    StoreError::refused(format!(
        "{denied}; the user needs the permissions `cdrw` on {chroot}/lockset, {chroot}/lockset-slots \
         and the nodes below them; if these two are missing, `c` on {nearest} is enough; nodes that \
         Lockset has created for another user belong to that user, so use that login or another path"
    ))
}

async fn create_one(session: &Session, node: &str, mode: CreateMode) -> Result<(), Error> {
    let depth = session.chroot.len();
    let is_shared =
        node.len() < depth && session.has_login() && is_open(session, parent(node)).await?;
    let shared = [Acl::new(Permission::CREATE | Permission::READ, AuthId::anyone())];
    let acls = if is_shared { Acls::new(&shared) } else { session.acls };
    let mode = if node.len() <= depth { CreateMode::Container } else { mode };
    session.client.create(node, &[], &mode.with_acls(acls)).await.map(drop)
}

/// Returns whether every client may list and create the children of `node`.
async fn is_open(session: &Session, node: &str) -> Result<bool, Error> {
    let opens = |acl: &Acl| {
        *acl.auth_id() == AuthId::anyone()
            && acl.permission().has(Permission::CREATE | Permission::READ)
    };
    match session.client.get_acl(node).await {
        Err(Error::NoAuth) => Ok(false),
        acls => Ok(acls?.0.iter().any(opens)),
    }
}

pub(super) fn parent(node: &str) -> &str {
    &node[..node.rfind('/').unwrap_or(0).max(1)]
}
