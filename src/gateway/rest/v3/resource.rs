//! The envelope of resources and collections, and the links between them.

use std::fmt::Display;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use highwater_broker::session::Session;
use highwater_gateway_service::http::extract::{Path, from_middleware};
use highwater_gateway_service::http::reply::{self, Encoded, RootUrl};
use serde::{Deserialize, Serialize, Serializer};
use utoipa::ToSchema;

use super::{Failure, Reply, not_found};

/// The cluster in the path of a request, which must be this one, as the caller sees it.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub session: Session,
    id: Arc<str>,
    /// The URL of the list of clusters.
    base: Arc<str>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = v3::Resource)]
pub struct Resource {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = v3::ResourceMetadata)]
struct ResourceMetadata {
    #[serde(rename = "self")]
    url: String,
    /// A Confluent resource name.
    #[serde(skip_serializing_if = "Option::is_none")]
    resource_name: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = v3::Relationship)]
pub struct Relationship {
    related: String,
}

#[derive(Serialize, ToSchema)]
#[schema(as = v3::List)]
pub struct ResourceList<T> {
    kind: &'static str,
    metadata: ListMetadata,
    #[schema(value_type = Vec<T>)]
    data: Rows<T>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = v3::ListMetadata)]
struct ListMetadata {
    #[serde(rename = "self")]
    url: String,
    /// Always null: a list has one page.
    next: Option<String>,
}

/// Entries that are built while they are serialized, since links make them large.
struct Rows<T> {
    count: usize,
    build: Box<dyn Fn(usize) -> Vec<T> + Send>,
}

impl<S: Send + Sync> FromRequestParts<S> for Cluster {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Failure> {
        #[derive(Deserialize)]
        struct ClusterPath {
            cluster_id: Option<String>,
        }
        let session: Session = from_middleware(&parts.extensions)?;
        let Path(ClusterPath { cluster_id }) = Path::from_request_parts(parts, state).await?;
        let id: Arc<str> = session.metadata().cluster_id().into();
        if let Some(other) = cluster_id.filter(|requested| **requested != *id) {
            return Err(not_found(format_args!("Cluster {other}")));
        }
        Ok(Self { session, id, base: format!("{}/v3/clusters", RootUrl::of(parts).0).into() })
    }
}

impl Cluster {
    pub fn id(&self) -> &str {
        &self.id
    }

    /// A link to `path`, which is relative to the cluster like all paths here.
    pub fn link(&self, path: impl Display) -> Relationship {
        Relationship { related: self.url(path) }
    }

    /// `name` is the part of the resource name after that of the cluster.
    pub fn resource(&self, kind: &'static str, path: impl Display, name: impl Display) -> Resource {
        let mut resource = self.unnamed_resource(kind, path);
        resource.metadata.resource_name = Some(format!("crn:///kafka={}{name}", Encoded(&self.id)));
        resource
    }

    pub fn unnamed_resource(&self, kind: &'static str, path: impl Display) -> Resource {
        let metadata = ResourceMetadata { url: self.url(path), resource_name: None };
        Resource { kind, metadata, cluster_id: self.id.to_string() }
    }

    /// Responds with one entry for each item.
    pub async fn list<I: Send + 'static, T: Serialize + 'static>(
        &self,
        kind: &'static str,
        path: &str,
        items: Vec<I>,
        entry: impl Fn(&Self, &I) -> T + Send + 'static,
    ) -> Reply {
        self.flat_list(kind, path, items, move |cluster, item| vec![entry(cluster, item)]).await
    }

    /// Responds with any number of entries for each item.
    pub async fn flat_list<I: Send + 'static, T: Serialize + 'static>(
        &self,
        kind: &'static str,
        path: &str,
        items: Vec<I>,
        entries: impl Fn(&Self, &I) -> Vec<T> + Send + 'static,
    ) -> Reply {
        let cluster = self.clone();
        let data = Rows {
            count: items.len(),
            build: Box::new(move |index| entries(&cluster, &items[index])),
        };
        let metadata = ListMetadata { url: self.url(path), next: None };
        Ok(reply::measured_json(&self.session, ResourceList { kind, metadata, data }).await?)
    }

    /// Responds with the list of all clusters, which is this one.
    pub fn list_self<T: Serialize + 'static>(&self, entry: fn(&Self) -> T) -> Response {
        let cluster = self.clone();
        let data = Rows { count: 1, build: Box::new(move |_| vec![entry(&cluster)]) };
        let metadata = ListMetadata { url: self.base.to_string(), next: None };
        reply::json(reply::JSON, &ResourceList { kind: "KafkaClusterList", metadata, data })
    }

    fn url(&self, path: impl Display) -> String {
        format!("{}/{}{path}", self.base, Encoded(&self.id))
    }
}

impl Resource {
    /// The `Location` header of a response that created this resource.
    pub fn location(&self) -> Option<[(header::HeaderName, HeaderValue); 1]> {
        Some([(header::LOCATION, HeaderValue::from_str(&self.metadata.url).ok()?)])
    }
}

pub fn one(data: &impl Serialize) -> Response {
    reply::json(reply::JSON, data)
}

impl<T: Serialize> Serialize for Rows<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq((0..self.count).flat_map(&self.build))
    }
}
