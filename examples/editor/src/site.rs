//! The application's server: the page, the switch, and a way to one key in each datacenter.
//!
//! It holds no text and merges nothing: reads and edits pass through unchanged.

use std::net::SocketAddr;
use std::sync::Arc;

use kit::Up;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::Mutex;

use crate::request::Request;

/// The key of the text.
pub(crate) const KEY: &str = "note";

/// Path, media type and content.
const FILES: &[(&str, &str, &str)] = &[
    ("/", "text/html", include_str!("../page/index.html")),
    ("/style.css", "text/css", include_str!("../page/style.css")),
    ("/app.mjs", "text/javascript", include_str!("../page/app.mjs")),
    ("/diff.mjs", "text/javascript", include_str!("../page/diff.mjs")),
    ("/editor.mjs", "text/javascript", include_str!("../page/editor.mjs")),
];

/// What all connections share.
pub(crate) struct Site {
    cluster: Up,
    address: SocketAddr,
    /// `up` or `cut`.
    link: Mutex<&'static str>,
}

impl Site {
    pub(crate) fn new(cluster: Up, address: SocketAddr) -> Self {
        Self { cluster, address, link: Mutex::new("up") }
    }

    /// Answers one request.
    pub(crate) async fn serve(self: Arc<Self>, mut browser: TcpStream) -> anyhow::Result<()> {
        let request = Request::read(&mut browser).await?;
        let response = match (request.method.as_str(), request.path.as_str()) {
            _ if !self.is_from_page(&request) => plain("403 Forbidden", "a foreign site"),
            ("GET" | "POST", "/dc1/text") | ("GET", "/dc1/session") => {
                return self.forward(1, &request, browser).await;
            }
            ("GET" | "POST", "/dc2/text") | ("GET", "/dc2/session") => {
                return self.forward(2, &request, browser).await;
            }
            ("GET", "/link") => plain("200 OK", *self.link.lock().await),
            ("POST", "/link/cut") => self.switch("cut", &["cut", "dc1", "dc2"]).await?,
            ("POST", "/link/heal") => self.switch("up", &["heal"]).await?,
            ("GET", path) => match FILES.iter().find(|(known, ..)| *known == path) {
                Some((_, media_type, content)) => response("200 OK", media_type, content),
                None => plain("404 Not Found", "no such page"),
            },
            _ => plain("405 Method Not Allowed", "no such action"),
        };
        Ok(browser.write_all(response.as_bytes()).await?)
    }

    /// Sends the request to a node, and the node's answer to the browser.
    async fn forward(
        &self,
        node: usize,
        request: &Request,
        mut browser: TcpStream,
    ) -> anyhow::Result<()> {
        let (address, method, size) =
            (self.cluster.http(node), &request.method, request.body.len());
        let header = |name: &str, value: &Option<String>| {
            value.as_ref().map(|value| format!("{name}: {value}\r\n")).unwrap_or_default()
        };
        let key = header("Idempotency-Key", &request.idempotency_key);
        let session = header("Starling-Session", &request.session);
        // Writes and reads at a quorum: an editor reads its own edits, with any number of nodes.
        let text = format!("/v1/keyspaces/db0/keys/{KEY}/text?level=local_quorum");
        let path = if request.path.ends_with("/session") { "/v1/session" } else { &text };
        let head = format!(
            "{method} {path} HTTP/1.1\r\n\
             Host: {address}\r\nConnection: close\r\n{key}{session}\
             Content-Type: application/json\r\nContent-Length: {size}\r\n\r\n"
        );
        let mut node = TcpStream::connect(address).await?;
        node.write_all(&[head.as_bytes(), &request.body].concat()).await?;
        tokio::io::copy(&mut node, &mut browser).await?;
        Ok(())
    }

    /// Runs `starling up ORDER`, after which the link is in `state`.
    async fn switch(
        self: &Arc<Self>,
        state: &'static str,
        order: &'static [&str],
    ) -> anyhow::Result<String> {
        let mut link = self.link.lock().await;
        let site = Arc::clone(self);
        tokio::task::spawn_blocking(move || site.cluster.order(order)).await?;
        *link = state;
        Ok(plain("200 OK", state))
    }

    /// Any site that the browser shows can send requests to loopback.
    fn is_from_page(&self, request: &Request) -> bool {
        let Some(host) = &request.host else { return false };
        let names = [self.address.to_string(), format!("localhost:{}", self.address.port())];
        names.contains(host)
            && request.origin.as_ref().is_none_or(|origin| *origin == format!("http://{host}"))
    }
}

fn plain(status: &str, content: &str) -> String {
    response(status, "text/plain", content)
}

fn response(status: &str, media_type: &str, content: &str) -> String {
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: {media_type}; charset=utf-8\r\n\
         Content-Length: {}\r\nCache-Control: no-store\r\nConnection: close\r\n\r\n{content}",
        content.len()
    )
}
