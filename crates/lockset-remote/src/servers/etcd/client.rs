//! Makes the gRPC calls of etcd's API on one connection, and renews the login.

use core::error::Error as _;
use std::sync::Arc;

use http::uri::PathAndQuery;
use prost::Message;
use tokio::sync::mpsc::{self, Sender};
use tokio::sync::{Mutex as AsyncMutex, OnceCell};
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use super::error::failed;
use super::messages::{
    Authenticate, AuthenticateResponse, Delete, DeleteResponse, Empty, Id, LeaseGrant,
    LeaseResponse, Range, RangeResponse, Txn, TxnResponse, WatchRequest, WatchResponse,
};
use crate::mutex::Mutex;
use crate::servers::credentials::{Password, failed_login};
use crate::store::StoreError;

/// The size limit of an answer, in bytes. It is gRPC's default.
const LARGEST_ANSWER: usize = 4 << 20;

/// How many requests of a stream may wait to be sent before their sender has to wait.
const MOST_UNSENT: usize = 100;

const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

/// The client of one connection. Clones share the connection and the login.
#[derive(Clone)]
pub(super) struct Client {
    channel: Channel,
    login: Option<Arc<Login>>,
    is_proxy: Arc<OnceCell<bool>>,
}

struct Login {
    user: String,
    password: Password,
    /// `None` while the server has its logins turned off.
    token: Mutex<Option<Token>>,
    /// Held during a new login, so that the calls that meet the same expired token share one.
    renewing: AsyncMutex<()>,
}

/// The proof of a login, which each call carries.
type Token = AsciiMetadataValue;

/// Both directions of a stream. The stream ends when both are dropped.
pub(super) struct Duplex<Q, A> {
    pub(super) requests: Sender<Q>,
    pub(super) answers: Streaming<A>,
}

impl Client {
    /// Creates a client, and logs in if `login` has a user and a password.
    pub(super) async fn new(
        channel: Channel,
        login: Option<(&str, &Password)>,
    ) -> Result<Self, StoreError> {
        let mut client = Self { channel, login: None, is_proxy: Arc::default() };
        if let Some((user, password)) = login {
            client.login = Some(Arc::new(Login {
                user: user.to_owned(),
                password: password.clone(),
                token: Mutex::new(client.authenticate(user, password).await?),
                renewing: AsyncMutex::default(),
            }));
        }
        Ok(client)
    }

    pub(super) async fn range(&self, range: Range) -> Result<RangeResponse, StoreError> {
        self.call("/etcdserverpb.KV/Range", range, LARGEST_ANSWER).await
    }

    /// Like [`range`](Self::range), without a size limit. Other programs' values may be large.
    pub(super) async fn large_range(&self, range: Range) -> Result<RangeResponse, StoreError> {
        self.call("/etcdserverpb.KV/Range", range, usize::MAX).await
    }

    pub(super) async fn delete(&self, delete: Delete) -> Result<DeleteResponse, StoreError> {
        self.call("/etcdserverpb.KV/DeleteRange", delete, LARGEST_ANSWER).await
    }

    pub(super) async fn txn(&self, txn: Txn) -> Result<TxnResponse, StoreError> {
        self.call("/etcdserverpb.KV/Txn", txn, LARGEST_ANSWER).await
    }

    pub(super) async fn grant(&self, seconds: i64) -> Result<LeaseResponse, StoreError> {
        let grant = LeaseGrant { ttl: seconds };
        self.call("/etcdserverpb.Lease/LeaseGrant", grant, LARGEST_ANSWER).await
    }

    pub(super) async fn revoke(&self, id: i64) -> Result<Empty, StoreError> {
        self.call("/etcdserverpb.Lease/LeaseRevoke", Id { id }, LARGEST_ANSWER).await
    }

    pub(super) async fn time_to_live(&self, id: i64) -> Result<LeaseResponse, StoreError> {
        self.call("/etcdserverpb.Lease/LeaseTimeToLive", Id { id }, LARGEST_ANSWER).await
    }

    /// Opens a stream of keep-alives, and sends the first.
    pub(super) async fn keep_alive(
        &self,
        id: i64,
    ) -> Result<Duplex<Id, LeaseResponse>, StoreError> {
        self.open(KEEP_ALIVE, Id { id }).await
    }

    /// Returns a client on the same connection that sends no login, if this one has a login.
    pub(super) fn without_login(&self) -> Option<Self> {
        self.login.is_some().then(|| Self { login: None, ..self.clone() })
    }

    /// Returns whether the connection leads to etcd's gRPC proxy, and not to a server.
    ///
    /// A server ends a stream of keep-alives that has no request with success. The proxy cancels it.
    pub(super) async fn is_proxy(&self) -> Result<bool, StoreError> {
        let ask = |token| async move {
            let mut grpc = ready(&self.channel, LARGEST_ANSWER).await?;
            let nothing = request(tokio_stream::empty::<Id>(), token);
            let path = PathAndQuery::from_static(KEEP_ALIVE);
            let stream = grpc.streaming(nothing, path, ProstCodec::<_, Empty>::default());
            match async { stream.await?.into_inner().message().await }.await {
                Ok(_) => Ok(false),
                Err(status) if status.message() == "context canceled" => Ok(true),
                Err(status) => Err(status),
            }
        };
        self.is_proxy.get_or_try_init(|| self.logged_in(ask)).await.copied()
    }

    /// Opens a stream of watches, and asks for the first.
    pub(super) async fn watch(
        &self,
        first: WatchRequest,
    ) -> Result<Duplex<WatchRequest, WatchResponse>, StoreError> {
        self.open("/etcdserverpb.Watch/Watch", first).await
    }

    async fn call<Q: Message + Clone + 'static, A: Message + Default + 'static>(
        &self,
        path: &'static str,
        question: Q,
        limit: usize,
    ) -> Result<A, StoreError> {
        self.logged_in(|token| unary(&self.channel, path, request(question.clone(), token), limit))
            .await
    }

    /// Opens a stream. etcd does not confirm a stream before it has answered a request.
    async fn open<Q: Message + Clone + 'static, A: Message + Default + 'static>(
        &self,
        path: &'static str,
        first: Q,
    ) -> Result<Duplex<Q, A>, StoreError> {
        let open = |token| {
            let (requests, unsent) = mpsc::channel(MOST_UNSENT);
            // A new channel is open and has room.
            drop(requests.try_send(first.clone()));
            let request = request(ReceiverStream::new(unsent), token);
            async move {
                let mut grpc = ready(&self.channel, LARGEST_ANSWER).await?;
                let path = PathAndQuery::from_static(path);
                let answers = grpc.streaming(request, path, ProstCodec::default()).await?;
                Ok(Duplex { requests, answers: answers.into_inner() })
            }
        };
        self.logged_in(open).await
    }

    /// Makes a call with the current token. If the server refuses that token, logs in again and
    /// repeats the call once. The server has done nothing for a refused call.
    async fn logged_in<T, F: Future<Output = Result<T, Status>>>(
        &self,
        call: impl Fn(Option<Token>) -> F,
    ) -> Result<T, StoreError> {
        let Some(login) = &self.login else { return call(None).await.map_err(failed) };
        let token = login.token.lock().clone();
        match call(token.clone()).await {
            Err(status) if is_about_token(&status) => {}
            // Without a token, the server takes the name in a client certificate for the user.
            Err(status) if token.is_none() && status.code() == Code::PermissionDenied => {}
            answer => return answer.map_err(failed),
        }
        let token = self.renew(login, token).await?;
        call(token).await.map_err(failed)
    }

    /// Returns the successor of the token `refused`. Logs in, unless another call has done so.
    async fn renew(
        &self,
        login: &Login,
        refused: Option<Token>,
    ) -> Result<Option<Token>, StoreError> {
        let _alone = login.renewing.lock().await;
        if *login.token.lock() == refused {
            let token = self.authenticate(&login.user, &login.password).await?;
            *login.token.lock() = token;
        }
        Ok(login.token.lock().clone())
    }

    async fn authenticate(
        &self,
        user: &str,
        password: &Password,
    ) -> Result<Option<Token>, StoreError> {
        let password = password.current();
        let credentials = Authenticate { name: user.into(), password: password.clone() };
        let path = "/etcdserverpb.Auth/Authenticate";
        let login = unary(&self.channel, path, request(credentials, None), LARGEST_ANSWER);
        match login.await {
            Ok(AuthenticateResponse { token }) => {
                token.parse().map(Some).map_err(StoreError::interrupted)
            }
            Err(status) if status.message().ends_with("authentication is not enabled") => Ok(None),
            Err(status) => Err(failed_login(status, Some(password), failed)),
        }
    }
}

/// Fails unless the server answers a question that changes nothing, even if with a refusal.
pub(super) async fn ping(channel: &Channel) -> Result<(), Status> {
    let path = "/etcdserverpb.Maintenance/Status";
    match unary(channel, path, Request::new(Empty {}), LARGEST_ANSWER).await {
        // A status without a cause comes from the server.
        Err(status) if status.source().is_some() => Err(status),
        Ok(Empty {}) | Err(_) => Ok(()),
    }
}

fn request<T>(body: T, token: Option<Token>) -> Request<T> {
    let mut request = Request::new(body);
    if let Some(token) = token {
        request.metadata_mut().insert("token", token);
    }
    // A server without a leader then refuses requests at once, and ends its streams. Otherwise a
    // server that is cut off would keep its waiters, and tell them nothing.
    request.metadata_mut().insert("hasleader", AsciiMetadataValue::from_static("true"));
    request
}

async fn unary<Q: Message + 'static, A: Message + Default + 'static>(
    channel: &Channel,
    path: &'static str,
    request: Request<Q>,
    limit: usize,
) -> Result<A, Status> {
    let mut grpc = ready(channel, limit).await?;
    let answer = grpc.unary(request, PathAndQuery::from_static(path), ProstCodec::default());
    Ok(answer.await.map_err(with_code)?.into_inner())
}

/// Restores the code of a server's refusal, which etcd's gRPC proxy leaves out.
fn with_code(status: Status) -> Status {
    let code = match status.message().strip_prefix("etcdserver: ") {
        _ if status.code() != Code::Unknown => return status,
        Some("requested lease not found") => Code::NotFound,
        Some("permission denied") => Code::PermissionDenied,
        Some("too large lease TTL") => Code::OutOfRange,
        Some(
            "authentication failed, invalid user ID or password"
            | "user name is empty"
            | "request is too large"
            | "too many operations in txn request",
        ) => Code::InvalidArgument,
        _ => return status,
    };
    Status::new(code, status.message())
}

/// Waits until the connection takes another call, whose answers may have up to `limit` bytes.
async fn ready(channel: &Channel, limit: usize) -> Result<Grpc<Channel>, Status> {
    let mut grpc = Grpc::new(channel.clone()).max_decoding_message_size(limit);
    let not_ready = |error| Status::unknown(format!("Service was not ready: {error}"));
    grpc.ready().await.map_err(not_ready)?;
    Ok(grpc)
}

/// Whether the server has refused a call because its token is missing, is invalid or has expired.
fn is_about_token(status: &Status) -> bool {
    // Some of etcd's services lose the code, and a missing token has no code of its own.
    let texts = ["invalid auth token", "user name is empty"];
    status.code() == Code::Unauthenticated || texts.iter().any(|it| status.message().ends_with(it))
}
