//! A bucket of S3, or of a store that speaks its protocol and can create an object only if absent.

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use archive::{Bucket, BucketError, Creation, Listed};
use futures_lite::{StreamExt as _, stream};
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::path::Path;
use object_store::{Error, ObjectStore as _, ObjectStoreExt as _, PutMode, RetryConfig};
use tokio::runtime::Runtime;

/// A request is retried for so long. A caller that can wait longer asks again.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

const ENDPOINT_VARIABLES: [&str; 3] = ["AWS_ENDPOINT", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"];

#[derive(Debug)]
pub(super) struct S3 {
    store: Arc<AmazonS3>,
    prefix: String,
    runtime: Runtime,
}

impl S3 {
    /// `place` is `BUCKET/PREFIX`; all else is in the environment.
    pub(super) fn new(place: &str) -> anyhow::Result<Self> {
        // It fails if there is one already.
        let _ = Arc::unwrap_or_clone(server::tls::provider()).install_default();
        let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
        anyhow::ensure!(!bucket.is_empty(), "the bucket name is missing");
        let is_plain = |name| std::env::var(name).is_ok_and(|url| url.starts_with("http://"));
        anyhow::ensure!(
            !ENDPOINT_VARIABLES.into_iter().any(is_plain)
                || std::env::var_os("AWS_ALLOW_HTTP").is_some(),
            "the bucket's endpoint is not encrypted: use https://, or set AWS_ALLOW_HTTP=true"
        );
        let retry =
            RetryConfig { max_retries: 5, retry_timeout: RETRY_TIMEOUT, ..Default::default() };
        let store =
            AmazonS3Builder::from_env().with_bucket_name(bucket).with_retry(retry).build()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(Self { store: Arc::new(store), prefix: prefix.into(), runtime })
    }

    fn path(&self, name: &str) -> Path {
        Path::from(format!("{}/{name}", self.prefix))
    }
}

impl Bucket for S3 {
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BucketError> {
        self.runtime.block_on(get(Arc::clone(&self.store), self.path(name)))
    }

    fn get_all(&self, names: &[String]) -> Vec<Result<Option<Vec<u8>>, BucketError>> {
        let begin =
            |name: &String| self.runtime.spawn(get(Arc::clone(&self.store), self.path(name)));
        let begun: Vec<_> = names.iter().map(begin).collect();
        begun.into_iter().map(|task| self.runtime.block_on(task)?).collect()
    }

    fn create(&self, name: &str, bytes: &[u8]) -> Result<Creation, BucketError> {
        let (path, mode) = (self.path(name), PutMode::Create.into());
        match self.runtime.block_on(self.store.put_opts(&path, bytes.to_vec().into(), mode)) {
            Ok(_) => Ok(Creation::Created),
            Err(Error::AlreadyExists { .. }) => Ok(Creation::Exists),
            Err(error) => Err(explain(&error)),
        }
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), BucketError> {
        let done = self.runtime.block_on(self.store.put(&self.path(name), bytes.to_vec().into()));
        done.map(drop).map_err(|error| explain(&error))
    }

    fn delete(&self, names: &[String]) -> Result<(), BucketError> {
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        let mut deleted = self.store.delete_stream(Box::pin(stream::iter(paths)));
        let failure =
            deleted.find_map(|one| one.err().filter(|it| !matches!(it, Error::NotFound { .. })));
        self.runtime.block_on(failure).map_or(Ok(()), |error| Err(explain(&error)))
    }

    fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, BucketError> {
        let offset = self.path(if after.is_empty() { folder } else { after });
        let listed = self.store.list_with_offset(Some(&self.path(folder)), &offset);
        let found: Vec<object_store::ObjectMeta> =
            self.runtime.block_on(listed.try_collect()).map_err(|it| explain(&it))?;
        // The store also lists what lies in folders below.
        let inside = found.into_iter().filter_map(|one| {
            let name = format!("{folder}/{}", one.location.filename()?);
            (self.path(&name) == one.location).then_some(Listed { name, size: one.size })
        });
        let mut objects: Vec<Listed> = inside.collect();
        objects.sort_unstable();
        Ok(objects)
    }
}

async fn get(store: Arc<AmazonS3>, path: Path) -> Result<Option<Vec<u8>>, BucketError> {
    match async { store.get(&path).await?.bytes().await }.await {
        Ok(bytes) => Ok(Some(bytes.into())),
        Err(error @ Error::NotFound { .. }) if !error.to_string().contains("NoSuchBucket") => {
            Ok(None)
        }
        Err(error) => Err(explain(&error)),
    }
}

/// The server's own words if it has sent any, or else the first cause.
fn explain(error: &Error) -> BucketError {
    let text = error.to_string();
    let tagged = |tag| Some(text.split_once(&format!("<{tag}>"))?.1.split_once('<')?.0);
    if let Some((code, message)) = tagged("Code").zip(tagged("Message")) {
        return format!("{message} ({code})").into();
    }
    let first = std::iter::successors(error.source(), |cause| (*cause).source()).last();
    let first = first.map(ToString::to_string).filter(|first| !text.contains(first));
    first.map_or_else(|| text.clone(), |first| format!("{text}: {first}")).into()
}
