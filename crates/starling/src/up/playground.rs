//! The playground's port: the dashboard, with controls for the processes that `up` runs.
//!
//! ```text
//! GET     /playground/CLUSTER                   its processes and faults
//! POST    /playground/CLUSTER                   a request to its supervisor, such as `kill 2`
//! any     /playground/CLUSTER/nodes/N/PATH      PATH at one node
//! POST    /playground                           starts the cluster of a scene
//! DELETE  /playground/CLUSTER                   removes that
//! any     other paths                           the same path at a node that runs
//! ```
//!
//! CLUSTER is `main`, or the id of a scene. The supervisor serves this port, so no node has any of
//! the controls, and the page outlives every node. It listens only on loopback, and refuses the
//! pages of other sites as a node does.

use std::io::{self, Read as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use host::{EventWriter, HttpAnswer, HttpClient, HttpOptions, HttpPort, HttpService};
use http::{Method, OriginPolicy, Problem, Request, Response, Step, percent};
use redis::{MemoryBudget, MemoryLimits};
use serde_json::json;
use tokio::task::spawn_blocking;
use ureq::BodyReader;

use super::LocalCluster;
use super::layout::Layout;
use super::scene::{Scene, remove_leftover};
use crate::{clock, http_client};

/// If it is taken, any free port is used.
const PORT: u16 = 8000;

const CONNECTIONS_COUNT_MAX: usize = 64;
const BODY_SIZE_MAX: usize = 1 << 20;
const MEMORY_SIZE_MAX: usize = 256 << 20;
const EVENT_TIMEOUT: Duration = Duration::from_secs(10);
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// The headers of a request that a node gets to see.
const PASSED_HEADERS: [&str; 4] = ["accept", "authorization", "content-type", "x-requested-with"];

macro_rules! files {
    ($($name:literal),*) => {
        &[$(($name, include_str!(concat!("../../playground/", $name)))),*]
    };
}

/// What this port serves beside the dashboard's assets, or in place of one.
const FILES: &[(&str, &str)] = files![
    "drawings.js",
    "local.js",
    "main.js",
    "panels.js",
    "player.js",
    "playground.css",
    "playground.js",
    "scenes.js"
];

#[derive(Clone, Debug)]
pub(super) struct Playground {
    pub(super) address: SocketAddr,
    main: LocalCluster,
    scene: Arc<Mutex<Option<Scene>>>,
}

struct Service {
    port: HttpPort,
    playground: Playground,
}

type Answer = HttpAnswer<BodyReader<'static>>;

impl Playground {
    /// Opens the port, and serves it until the process ends.
    pub(super) fn start(layout: &Layout) -> anyhow::Result<Self> {
        remove_leftover(layout);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, PORT))
            .or_else(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))
            .context("cannot open a port for the playground")?;
        let playground = Self {
            address: listener.local_addr()?,
            main: LocalCluster { layout: layout.clone() },
            scene: Arc::default(),
        };
        let served = playground.clone();
        server::start_http_thread(listener, None, move |platform, _| {
            let options = HttpOptions {
                origins: origins(),
                is_encrypted: false,
                connections_count_max: CONNECTIONS_COUNT_MAX,
                body_size_max: BODY_SIZE_MAX,
            };
            let limits = MemoryLimits { client: MEMORY_SIZE_MAX, all: MEMORY_SIZE_MAX };
            let port = HttpPort::new(platform, Rc::new(MemoryBudget::new(limits)), options);
            Service { port, playground: served }
        })?;
        let swept = playground.clone();
        clock::spawn(move || {
            loop {
                clock::sleep(SWEEP_INTERVAL);
                swept.scene().take_if(|scene| scene.is_abandoned());
            }
        });
        Ok(playground)
    }

    pub(super) fn end_scene(&self) {
        *self.scene() = None;
    }

    fn scene(&self) -> MutexGuard<'_, Option<Scene>> {
        self.scene.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Answers a request that is not for a file. It blocks.
    fn answer(&self, request: &Request) -> Result<Answer, Problem> {
        let path = Vec::from_iter(request.path.iter().map(|part| percent::encode(part)));
        let path = Vec::from_iter(path.iter().map(String::as_str));
        let refused = |error: anyhow::Error| Problem::bad_parameter(&format!("{error:#}"));
        let document = match (request.method, &path[..]) {
            (Method::Post, ["playground"]) => self.begin_scene(&request.body).map_err(refused)?,
            (Method::Delete, ["playground", id]) => {
                self.scene().take_if(|scene| scene.id == *id);
                json!({})
            }
            (Method::Get, ["playground", id]) => describe(&self.cluster(id)?).map_err(refused)?,
            (Method::Post, ["playground", id]) => {
                let order = String::from_utf8_lossy(&request.body);
                self.cluster(id)?.request(&order).map_err(refused)?
            }
            (_, ["playground", id, "nodes", node, rest @ ..]) => {
                let cluster = self.cluster(id)?;
                return pass_on(
                    &cluster,
                    cluster.layout.node(node).map_err(refused)?,
                    rest,
                    request,
                );
            }
            (_, path) => {
                let running = self.main.running().map_err(refused)?;
                let node = running.first().ok_or_else(|| Problem::not_ready("no node runs"))?;
                return pass_on(&self.main, *node, path, request);
            }
        };
        Ok(HttpAnswer::Response(Response::json(200, &document)))
    }

    fn cluster(&self, id: &str) -> Result<LocalCluster, Problem> {
        if id == "main" {
            return Ok(self.main.clone());
        }
        let mut scene = self.scene();
        let scene = scene.as_mut().filter(|scene| scene.id == id);
        let scene = scene.ok_or_else(|| Problem::not_found("the scene's cluster was removed"))?;
        scene.used_at = clock::now();
        Ok(scene.cluster.clone())
    }

    fn begin_scene(&self, stage: &[u8]) -> anyhow::Result<serde_json::Value> {
        let stage = serde_json::from_slice(stage)?;
        let mut scene = self.scene();
        *scene = None;
        let scene = scene.insert(Scene::begin(&self.main.layout, &stage)?);
        Ok(json!({ "id": scene.id }))
    }
}

impl HttpService for Service {
    type Subscription = BodyReader<'static>;

    fn port(&self) -> &HttpPort {
        &self.port
    }

    async fn admit_body(&self, head: &Request, _: &HttpClient<'_>) -> Result<(), Problem> {
        origins().admit(head)
    }

    async fn respond(&self, request: &Request, client: &HttpClient<'_>) -> Answer {
        let answer = async {
            origins().admit(request)?;
            // There is no login here, and responses may be longer than a stranger's may be.
            client.account.log_in("playground");
            if let Some(file) = self.file(request) {
                return Ok(HttpAnswer::Response(file));
            }
            let playground = self.playground.clone();
            let request = request.clone();
            let answered = spawn_blocking(move || playground.answer(&request)).await;
            answered.unwrap_or_else(|error| Err(Problem::not_ready(&error.to_string())))
        };
        answer.await.unwrap_or_else(|problem| HttpAnswer::Response(problem.response()))
    }

    async fn stream(
        &self,
        mut body: BodyReader<'static>,
        events: &EventWriter<'_>,
    ) -> io::Result<()> {
        loop {
            let read = spawn_blocking(move || {
                let mut bytes = vec![0; 16 << 10];
                // The page opens a stream again that has ended, whatever the reason.
                let size = body.read(&mut bytes).unwrap_or(0);
                bytes.truncate(size);
                (body, bytes)
            });
            let bytes;
            (body, bytes) = read.await?;
            if bytes.is_empty() {
                return Ok(());
            }
            events.send(&bytes, EVENT_TIMEOUT).await?;
        }
    }
}

impl Service {
    /// The page or one of its files, which need no node.
    fn file(&self, request: &Request) -> Option<Response> {
        match &request.path[..] {
            [folder, name] if folder == b"assets" => {
                if let Some((name, text)) = FILES.iter().find(|(own, _)| own.as_bytes() == name) {
                    let kind = if name.ends_with("css") { "css" } else { "javascript" };
                    let media = format!("text/{kind}; charset=utf-8");
                    return Some(Response::new(200, &media, text.as_bytes()).as_page());
                }
            }
            [] => {}
            _ => return None,
        }
        let route = self.port.find_route(request).ok()?;
        let defaults = api::KeyspaceConsistency::default();
        match http::begin(request, &route, "", causality::Millis(0), &defaults) {
            Step::Reply(response) => Some(response),
            Step::Calls { .. } | Step::Query(_) => None,
        }
    }
}

fn origins() -> OriginPolicy {
    OriginPolicy { is_on_loopback: true, ..OriginPolicy::default() }
}

fn describe(cluster: &LocalCluster) -> anyhow::Result<serde_json::Value> {
    let mut document = cluster.request("status")?;
    let Layout { root, latency_ms, .. } = &cluster.layout;
    // As it would be typed in the terminal that runs `up`.
    let near = std::env::current_dir().ok().and_then(|here| root.strip_prefix(here).ok());
    document["data"] = json!(near.unwrap_or(root));
    document["dc_latency_ms"] = json!(latency_ms);
    Ok(document)
}

/// Sends a request on to a node.
fn pass_on(
    cluster: &LocalCluster,
    node: u16,
    path: &[&str],
    request: &Request,
) -> Result<Answer, Problem> {
    let pair = |(name, value): &(Vec<u8>, Vec<u8>)| {
        format!("{}={}", percent::encode(name), percent::encode(value))
    };
    let query = Vec::from_iter(request.query.iter().map(pair)).join("&");
    let target = format!("/{}?{query}", path.join("/"));
    let headers = PASSED_HEADERS.iter().filter_map(|name| Some((*name, request.header(name)?)));
    let headers = Vec::from_iter(headers);
    let exchange = || -> anyhow::Result<Answer> {
        let layout = &cluster.layout;
        let address = layout.endpoint(node)?.at(&layout.http(node).to_string())?;
        let method = request.method.name().parse()?;
        let target = target.trim_end_matches('?');
        let mut response = http_client::send(&address, method, target, &headers, &request.body)?;
        let header = |name| Some(response.headers().get(name)?.to_str().ok()?.to_owned());
        let media = header("content-type").unwrap_or_default();
        if media.starts_with("text/event-stream") {
            return Ok(HttpAnswer::Events(response.into_body().into_reader()));
        }
        let policy = header("content-security-policy");
        let body = http_client::read_body(&mut response)?;
        let mut passed = Response::new(response.status().as_u16(), &media, body);
        passed.headers.extend(policy.map(|policy| ("Content-Security-Policy", policy)));
        Ok(HttpAnswer::Response(passed))
    };
    exchange().map_err(|_| Problem::not_ready(&format!("node {node} does not answer")))
}
