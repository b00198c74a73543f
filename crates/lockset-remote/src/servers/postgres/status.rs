//! Lists the holders and waiters of a lock, and revokes leases. The lists come from PostgreSQL's
//! system views.

use std::sync::Arc;
use std::time::Duration;

use lockset_api::{Fence, Name};
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use super::connection::Session;
use super::error::failed;
use super::{Postgres, key};
use crate::servers::net::withdrawn;
use crate::servers::pool::Need;
use crate::store::{Party, Status, StoreError, Withdrawn};
use crate::{Mode, Request, RequestId};

pub(super) async fn inspect(store: &Postgres, name: &Name) -> Result<Status, StoreError> {
    let exchange = |session| inspect_in(store, session, name);
    let mut status = store.in_session(Need::Ordinary, Duration::MAX, exchange).await?;
    status.waiters.extend(store.lines.waiters(name));
    Ok(status)
}

async fn inspect_in(
    store: &Postgres,
    session: Arc<Session>,
    name: &Name,
) -> Result<Status, StoreError> {
    let key = [(&key(name) as _, Type::INT8)];
    let client = &session.client;
    let (parties, fence) =
        tokio::try_join!(client.query_typed(PARTIES, &key), client.query_typed(FENCE, &key))
            .map_err(failed)?;
    let fence = fence.first().map(|row| row.try_get::<_, i64>(0)).transpose();
    let fence = fence.map_err(StoreError::refused)?;
    let fence = fence.map(|fence| Fence::new(fence.cast_unsigned()));
    let mut status = Status { fence, ..Status::default() };
    for row in &parties {
        let (party, granted) = party(row).map_err(StoreError::refused)?;
        let side = if granted { &mut status.holders } else { &mut status.waiters };
        side.push(party);
    }
    store.server.keep(session);
    Ok(status)
}

/// Ends the session of a holder, and waits for up to 1.5 s until the server has released that
/// session's locks.
pub(super) async fn revoke(
    store: &Postgres,
    name: &Name,
    holder: RequestId,
) -> Result<Withdrawn, StoreError> {
    // A single statement both finds and ends the session. Between two statements, the session could
    // begin to serve another request.
    let end = format!(
        "SELECT pg_terminate_backend(pid, 1500) FROM ({PARTIES}) AS parties
         WHERE granted AND (starts_with(application, $2) OR lpad(to_hex(pid), 32, '0') = $2)"
    );
    let parameters = [(&key(name) as _, Type::INT8), (&holder.to_string() as _, Type::TEXT)];
    let mut tries = 0;
    let exchange = |session: Arc<Session>| {
        tries += 1;
        async {
            let ended = session.client.query_typed(&end, &parameters).await;
            let ended = ended.map_err(|error| match error.code() {
                Some(&SqlState::INSUFFICIENT_PRIVILEGE) => StoreError::refused(error),
                _ => failed(error),
            })?;
            store.server.keep(session);
            Ok(ended)
        }
    };
    let ended = store.in_session(Need::Ordinary, Duration::MAX, exchange).await?;
    if ended.iter().any(|row| row.try_get(0).ok() != Some(true)) {
        let why = "the holder's session was told to end, but has not ended yet; inspect the lock";
        return Err(StoreError::interrupted(why));
    }
    withdrawn(!ended.is_empty(), tries > 1)
}

/// The sessions that hold or wait for the advisory lock `$1`. The waiters are in the order of
/// arrival.
///
/// `silent` is the time since the session's latest statement. A holder sends nothing but renewals,
/// so for a holder this is the time since the grant or the latest renewal.
const PARTIES: &str = "SELECT l.pid, l.mode = 'ExclusiveLock' AS alone, l.granted,
        coalesce(a.application_name, '') AS application, f.who,
        extract(epoch FROM now.at - coalesce(f.granted, l.waitstart, a.state_change))::float8
            AS since,
        extract(epoch FROM now.at - a.state_change)::float8 AS silent
    FROM (SELECT clock_timestamp() AS at) AS now
    JOIN pg_locks l ON true
    LEFT JOIN pg_stat_activity a USING (pid)
    LEFT JOIN lockset.granted f
        ON f.key = $1 AND l.granted AND starts_with(a.application_name, f.request)
    WHERE l.locktype = 'advisory' AND l.objsubid = 1
        AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
        AND (l.classid::bigint << 32 | l.objid::bigint) = $1
    ORDER BY l.granted DESC, l.waitstart";

const FENCE: &str = "SELECT fence FROM lockset.granted WHERE key = $1";

fn party(row: &Row) -> Result<(Party, bool), tokio_postgres::Error> {
    let (granted, application): (bool, &str) =
        (row.try_get("granted")?, row.try_get("application")?);
    let process: i32 = row.try_get("pid")?;
    let mode = if row.try_get("alone")? { Mode::Exclusive } else { Mode::Shared };
    let seconds = |name| -> Result<_, tokio_postgres::Error> {
        let seconds: Option<f64> = row.try_get(name)?;
        Ok(Duration::try_from_secs_f64(seconds.unwrap_or_default()).unwrap_or_default())
    };
    let (since, silent) = (seconds("since")?, seconds("silent")?);
    let mut words = application.splitn(3, ' ');
    let ours = (|| {
        let id: RequestId = words.next()?.parse().ok()?;
        let ttl: u64 = words.next()?.parse().ok()?;
        Some((id, Duration::from_millis(ttl), words.next().unwrap_or_default()))
    })();
    let Some((id, ttl, who)) = ours else {
        // A session that uses the advisory lock without a lease: another program, or a transaction
        // that has locked the name.
        let who = format!("{application} (server process {process})");
        let id = RequestId::of_process(process);
        return Ok((Party::new(id, who, mode.weight(), since, Duration::MAX), granted));
    };
    let remaining = if granted { ttl.saturating_sub(silent) } else { Duration::MAX };
    // The application name may be truncated. The table `lockset.granted` has the holder's full name
    // and the note, but only for the latest grant.
    let row_who: Option<&str> = row.try_get("who")?;
    let (holder, note) = row_who.and_then(|who| who.split_once('\n')).unwrap_or((who, ""));
    let note = (!note.is_empty()).then(|| note.to_owned());
    let party = Party::new(id, holder.to_owned(), mode.weight(), since, remaining);
    Ok((party.with_note(note), granted))
}

/// Returns the application name of a request's session: the request's id, its TTL, and its note. A
/// request without a note has its holder's name there instead. The server accepts only ASCII, and
/// limits the length.
pub(super) fn application(request: &Request) -> String {
    /// The longest application name that the server accepts.
    const LONGEST: usize = 63;

    let who = request.note.as_ref().unwrap_or(&request.holder);
    let name = format!("{} {} {who}", request.id, request.ttl.as_millis());
    let name = name.chars().map(|c| if c.is_ascii_graphic() || c == ' ' { c } else { '?' });
    name.take(LONGEST).collect()
}
