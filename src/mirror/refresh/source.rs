//! The connections to the source for everything but the records.

use highwater_kafka_client::{
    Client, ClientError, Cluster, ClusterDescription, ConfigEntry, ConfigResource, Route, Topics,
};

use crate::context::Context;
use crate::problem::Problem;

pub(super) type Entries = Result<Vec<ConfigEntry>, ClientError>;

pub(crate) struct Source<'a> {
    pub(crate) context: &'a Context,
    cluster: Option<Cluster>,
}

impl<'a> Source<'a> {
    pub(super) fn new(context: &'a Context) -> Self {
        Self { context, cluster: None }
    }

    pub(crate) async fn cluster(&mut self) -> Result<&mut Cluster, Problem> {
        Ok(match self.cluster.take() {
            Some(cluster) => self.cluster.insert(cluster),
            None => self.cluster.insert(Cluster::connect(self.context.source()?.clone()).await?),
        })
    }

    /// Also forgets the brokers, so that the next request goes to `bootstrap.servers`.
    pub(crate) fn disconnect(&mut self) {
        self.cluster = None;
    }

    /// Asks any known broker. Only `bootstrap.servers` can show that the source is another cluster
    /// now, since an address that was learned may have been given to one.
    pub(super) async fn describe(
        &mut self,
        topics: Topics<'_>,
    ) -> Result<ClusterDescription, Problem> {
        if let Some(cluster) = &mut self.cluster {
            let known_id = self.context.status.borrow().source_cluster_id.clone();
            match cluster.describe(topics).await {
                Ok(described) if described.cluster_id == known_id => return Ok(described),
                Err(error) if error.is_disconnect() => return Err(error.into()),
                Ok(_) | Err(_) => self.disconnect(),
            }
        }
        Ok(self.cluster().await?.describe(topics).await?)
    }

    /// Returns what `convert` makes of the configs of each resource.
    pub(super) async fn describe_configs<T>(
        &mut self,
        resources: &[ConfigResource<'_>],
        convert: impl Fn(ConfigResource<'_>, Entries) -> T,
    ) -> Result<Vec<T>, Problem> {
        if resources.is_empty() {
            return Ok(Vec::new());
        }
        let config = self.context.config();
        let copies_none = config.is_some_and(|config| config.excluded_configs.matches_all());
        let describe =
            async |client: &mut Client| client.describe_resources(resources, false, &convert).await;
        match self.cluster().await?.on(Route::Any, describe).await {
            Err(ClientError::Unsupported { .. }) if copies_none => {
                Ok(resources.iter().map(|resource| convert(*resource, Ok(Vec::new()))).collect())
            }
            Err(error @ ClientError::Unsupported { .. }) => Err(Problem::from(error)
                .during("to mirror without configs, set topic.properties.exclude=.*")),
            converted => Ok(converted?),
        }
    }
}
