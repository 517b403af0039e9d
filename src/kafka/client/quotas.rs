//! DescribeClientQuotas and AlterClientQuotas requests.

use highwater_kafka::codec;
use highwater_security::quota::{Entity, FilterComponent, Quota};
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::{Client, ClientError, Cluster, Route};

const VERSION: i16 = 1;

impl Cluster {
    /// The quotas of exactly `entity`.
    pub async fn quotas_of(&mut self, entity: &Entity) -> Result<Vec<Quota>, ClientError> {
        let components: Vec<_> = entity.parts().map(FilterComponent::exactly).collect();
        self.on(Route::Any, async |client| client.describe_quotas(&components, true).await).await
    }

    /// Sets the keys that have a value and removes the others, as one change.
    pub async fn alter_quotas(
        &mut self,
        entity: &Entity,
        changes: &[(&str, Option<f64>)],
    ) -> Result<(), ClientError> {
        let parts = entity.parts().map(|(entity_type, name)| {
            EntityData::default()
                .with_entity_type(codec::text(entity_type))
                .with_entity_name(codec::optional_text(name))
        });
        let ops = changes.iter().map(|(key, value)| {
            let op = OpData::default().with_key(codec::text(key));
            op.with_value(value.unwrap_or_default()).with_remove(value.is_none())
        });
        let entry = EntryData::default().with_entity(parts.collect()).with_ops(ops.collect());
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
        self.on(Route::Controller, async |client| {
            let response = client.connection.call(&request, VERSION).await?;
            let [result] = &response.entries[..] else {
                return Err(client.connection.malformed("the response does not match the entity"));
            };
            let what = || format!("changing the quotas of {entity}");
            ClientError::check(result.error_code, result.error_message.as_deref(), what)
        })
        .await
    }
}

impl Client {
    /// The quotas of the entities that match all `components`, sorted by entity and key. With
    /// `is_strict`, an entity must have no other parts.
    pub async fn describe_quotas(
        &mut self,
        components: &[FilterComponent<'_>],
        is_strict: bool,
    ) -> Result<Vec<Quota>, ClientError> {
        let components = components.iter().map(|component| {
            ComponentData::default()
                .with_entity_type(codec::text(component.entity_type))
                .with_match_type(component.match_type)
                .with_match(codec::optional_text(component.name))
        });
        let request = DescribeClientQuotasRequest::default()
            .with_components(components.collect())
            .with_strict(is_strict);
        let response = self.connection.call(&request, VERSION).await?;
        let message = response.error_message.as_deref();
        ClientError::check(response.error_code, message, || "listing quotas".to_owned())?;
        let mut quotas = Vec::new();
        for entry in response.entries.iter().flatten() {
            let parts =
                entry.entity.iter().map(|part| (&*part.entity_type, part.entity_name.as_deref()));
            let entity = Entity::parse(parts)
                .map_err(|error| self.connection.malformed(error.to_string()))?;
            quotas.extend(entry.values.iter().map(|value| Quota {
                entity: entity.clone(),
                key: value.key.to_string(),
                value: value.value,
            }));
        }
        quotas.sort_by(|a, b| (&a.entity, &a.key).cmp(&(&b.entity, &b.key)));
        Ok(quotas)
    }
}
