//! Creates the tables and functions, and finds out what a new connection can do.

use tokio_postgres::Client;

use crate::servers::postgres::error::{Forbidden, described, failed};
use crate::servers::postgres::hosts::Primary;
use crate::servers::postgres::slots::ONE_AT_A_TIME;
use crate::servers::postgres::tables::Tables;
use crate::servers::postgres::transport::one;
use crate::store::StoreError;

/// How a connection reaches its server.
#[derive(Clone, Copy)]
pub(super) struct Route {
    /// Whether no pooler is in between. Only then does the connection listen: a pooler would leave
    /// a listening session to its other clients.
    pub(super) is_direct: bool,
    has_read_only_default: bool,
}

impl Route {
    /// Returns the statement that lets a transaction write, if it needs one. Without that statement,
    /// a transaction fails once the whole server is read-only, and the store looks for the primary.
    pub(super) const fn access(self) -> &'static str {
        if self.has_read_only_default { "SET TRANSACTION READ WRITE; " } else { "" }
    }
}

const SCHEMA: &str = include_str!("schema.sql");

/// A text in `lease_enter` that shows that the functions are up to date. Later revisions keep it.
const REVISION: &str = "Includes revision 3.";

/// Returns the statements that let `user` use the tables and the functions.
pub(in crate::servers::postgres) fn grants(tables: &Tables, user: &str) -> String {
    let definitions = SCHEMA.split("REPLACE FUNCTION ").skip(1);
    let functions: Vec<_> = definitions.filter_map(|rest| rest.split('(').next()).collect();
    let functions = tables.qualify(&functions.join(", "));
    format!(
        "GRANT SELECT, INSERT, UPDATE, DELETE ON {tables}leases, {tables}lease_fences, \
         {tables}lease_voids TO {user}; GRANT EXECUTE ON FUNCTION {functions} TO {user}"
    )
}

/// Creates what is missing, and updates the functions if the user may. `application` is the name with
/// which the connection has logged in.
pub(super) async fn prepare(
    primary: &Primary,
    tables: &Tables,
    application: &str,
) -> Result<Route, StoreError> {
    let client = &primary.link.client;
    let found = Found::ask(client, tables, application).await?;
    if found.is_complete {
        if found.can_update {
            // If this fails, the earlier functions still work.
            drop(client.batch_execute(&update(tables, found.route)).await);
        }
        return Ok(found.route);
    }
    let schema = match found.has_schema {
        true => String::new(),
        false => format!("CREATE SCHEMA IF NOT EXISTS {};", tables.schema()),
    };
    let objects = tables.qualify(SCHEMA).replace("{stem}", &tables.stem());
    let create = format!("{}{ONE_AT_A_TIME}; {schema}\n{objects}", found.route.access());
    let Err(error) = client.batch_execute(&create).await else { return Ok(found.route) };
    // Another user may have been faster, and owns the functions now.
    if Found::ask(client, tables, application).await?.is_complete {
        return Ok(found.route);
    }
    let why = format!(
        "the tables {tables}leases, {tables}lease_fences and {tables}lease_voids or their \
         functions are missing, and cannot be created: {}; set `lockset_schema` to a schema in \
         which this user may create them, or use this URL once with the database's owner as its \
         user, who then has to run:",
        described(&error),
    );
    Err(match failed(error) {
        refusal if refusal.is_refusal() => StoreError::refused(Forbidden::Leases(why)),
        other => other,
    })
}

/// Returns the statements that replace all functions. They lock no table, and keep the privileges.
fn update(tables: &Tables, route: Route) -> String {
    let first = SCHEMA.find("CREATE OR REPLACE FUNCTION").expect("the schema has functions");
    let functions = tables.qualify(&SCHEMA[first..]);
    format!("{}SET LOCAL lock_timeout = 500; {ONE_AT_A_TIME}; {functions}", route.access())
}

struct Found {
    route: Route,
    has_schema: bool,
    is_complete: bool,
    /// Whether the functions are outdated, and the user may replace them.
    can_update: bool,
}

impl Found {
    async fn ask(client: &Client, tables: &Tables, application: &str) -> Result<Self, StoreError> {
        // The application's name comes from the client only in a session that was started for this
        // very connection. A pooler sets it by a statement, or logs in with a name of its own.
        let ask = format!(
            "SELECT (SELECT setting FROM pg_settings
                    WHERE name = 'application_name' AND source = 'client'),
                current_setting('transaction_read_only')::bool,
                to_regnamespace('{}') IS NOT NULL,
                num_nulls(to_regclass('{tables}leases'), to_regclass('{tables}lease_fences'),
                    to_regclass('{tables}lease_voids'), to_regproc('{tables}lease_hand_over'),
                    to_regproc('{tables}lease_sweep')) = 0,
                EXISTS (SELECT FROM pg_proc WHERE oid = to_regproc('{tables}lease_enter')
                    AND strpos(prosrc, '{REVISION}') = 0 AND pg_has_role(proowner, 'USAGE')
                    AND has_schema_privilege(pronamespace, 'CREATE')),
                to_regclass('{tables}slots') IS NOT NULL",
            tables.schema(),
        );
        let row = one(client.query_typed(&ask, &[]).await)?;
        let column = |index: usize| row.try_get(index).map_err(StoreError::refused);
        if column(5)? {
            tables.note_slots();
        }
        let at_login: Option<&str> = row.try_get(0).map_err(StoreError::refused)?;
        let is_direct = at_login.is_some_and(|shown| is_same_name(application, shown));
        let route = Route { is_direct, has_read_only_default: column(1)? };
        Ok(Self { route, has_schema: column(2)?, is_complete: column(3)?, can_update: column(4)? })
    }
}

/// Whether the server shows the application name `sent` as `shown`. It keeps 63 bytes, and replaces
/// those that are not printable ASCII with `?` or an escape, depending on its version.
fn is_same_name(sent: &str, shown: &str) -> bool {
    let is_kept = |byte: &u8| (b' '..=b'~').contains(byte) && !b"?\\".contains(byte);
    let [sent, shown] = [sent, shown].map(|name| name.bytes().take(63).take_while(is_kept));
    sent.eq(shown)
}
