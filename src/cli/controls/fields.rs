//! Reads the JSON body of a control request.

use std::time::Duration;

use highwater_monitoring::ControlError;
use serde_json::{Map, Value};

/// A JSON object without unknown keys. A null value counts as absent.
pub(super) struct Fields(Map<String, Value>);

impl Fields {
    pub(super) fn parse(body: &[u8], known: &[&str]) -> Result<Self, ControlError> {
        let object = serde_json::from_slice(body)
            .map_err(|error| invalid(format!("the body is not a JSON object: {error}")))?;
        Self::new(object, known)
    }

    /// `what` names the value in an error.
    pub(super) fn of(what: &str, value: &Value, known: &[&str]) -> Result<Self, ControlError> {
        match value {
            Value::Object(object) => Self::new(object.clone(), known),
            _ => Err(invalid(format!("{what} is not a JSON object"))),
        }
    }

    fn new(object: Map<String, Value>, known: &[&str]) -> Result<Self, ControlError> {
        if let Some(key) = object.keys().find(|key| !known.contains(&key.as_str())) {
            return Err(invalid(format!("unknown field {key:?}; expected {}", known.join(", "))));
        }
        Ok(Self(object))
    }

    pub(super) fn get<'a, T>(
        &'a self,
        key: &str,
        expected: &str,
        convert: impl Fn(&'a Value) -> Option<T>,
    ) -> Result<Option<T>, ControlError> {
        let Some(value) = self.0.get(key).filter(|value| !value.is_null()) else { return Ok(None) };
        convert(value)
            .map(Some)
            .ok_or_else(|| invalid(format!("{key}: expected {expected}, not {value}")))
    }

    pub(super) fn text(&self, key: &str) -> Result<Option<String>, ControlError> {
        self.get(key, "a string", |value| value.as_str().map(str::to_owned))
    }

    pub(super) fn array(&self, key: &str) -> Result<Option<&[Value]>, ControlError> {
        self.get(key, "an array", |value| value.as_array().map(Vec::as_slice))
    }

    pub(super) fn number<T: TryFrom<u64>>(&self, key: &str) -> Result<Option<T>, ControlError> {
        self.get(key, "a whole number, 0 or more", |value| value.as_u64()?.try_into().ok())
    }

    pub(super) fn flag(&self, key: &str) -> Result<bool, ControlError> {
        Ok(self.get(key, "true or false", Value::as_bool)?.unwrap_or(false))
    }

    pub(super) fn duration(&self, key: &str) -> Result<Option<Duration>, ControlError> {
        Ok(self.number(key)?.map(Duration::from_millis))
    }
}

pub(super) fn required<T>(
    key: &str,
    field: Result<Option<T>, ControlError>,
) -> Result<T, ControlError> {
    field?.ok_or_else(|| invalid(format!("the field {key:?} is missing")))
}

pub(super) fn invalid(reason: impl ToString) -> ControlError {
    ControlError::Invalid(reason.to_string())
}
