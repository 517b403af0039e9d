//! Encodes the keys and values that have a format, or are payloads.

use highwater_cli_base::connect::Connection;

use super::ProduceArguments;
use super::parse::Line;
use crate::record::json::JsonRecord;
#[cfg(feature = "gateway")]
use crate::schema::RecordEncoder;

pub(super) struct Conversion {
    has_formats: bool,
    #[cfg(feature = "gateway")]
    encoder: RecordEncoder,
}

#[cfg(feature = "gateway")]
impl Conversion {
    pub(super) fn new(arguments: &ProduceArguments, connection: &Connection) -> Self {
        let ProduceArguments { encode, topic, headers, .. } = arguments;
        let encoder = encode.encoder(connection, topic, headers);
        Self { has_formats: encode.is_given(), encoder }
    }

    async fn encode(&mut self, record: &mut JsonRecord) -> Result<(), String> {
        self.encoder.encode(record).await
    }
}

#[cfg(not(feature = "gateway"))]
impl Conversion {
    pub(super) fn new(_: &ProduceArguments, _: &Connection) -> Self {
        Self { has_formats: false }
    }

    async fn encode(&mut self, record: &mut JsonRecord) -> Result<(), String> {
        match record.payloads {
            [None, None] => Ok(()),
            _ => Err("an object as key or value needs a build with the feature gateway".to_owned()),
        }
    }
}

impl Conversion {
    /// Moves the lines that need encoding to `objects`, and encodes those. On an error, only the
    /// objects before the line with that number are left.
    pub(super) async fn apply(
        &mut self,
        lines: &mut Vec<Line<'_>>,
        objects: &mut Vec<(u64, JsonRecord)>,
    ) -> Result<(), (u64, String)> {
        if self.has_formats {
            objects.extend(lines.drain(..).map(|line| {
                let key = line.key.map(Vec::from);
                let value = line.value.map(Vec::from);
                (line.number, JsonRecord { key, value, ..JsonRecord::default() })
            }));
        }
        for index in 0..objects.len() {
            let (number, object) = &mut objects[index];
            if let Err(error) = self.encode(object).await {
                let number = *number;
                objects.truncate(index);
                return Err((number, error));
            }
        }
        Ok(())
    }
}
