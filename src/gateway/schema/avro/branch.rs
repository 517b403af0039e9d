//! Finds the branch of a union that a JSON value means.
//!
//! The standard notation always names it: `{"long": 5}`. The readable one does so only if the value
//! fits several branches. Decoding and encoding both decide that here, so they agree.

use super::super::Notation;
use super::super::document::{Json, Member};
use super::super::error::InvalidRecord;
use super::super::limits::TreeSize;
use super::encode::scalar;
use super::model::{Field, Model, Table, Type, TypeId};

/// In a larger union every value has a label, so that a value is not tried with each branch.
pub(super) const BRANCHES_MAX: usize = 32;

#[derive(Clone, Copy)]
pub(super) struct Union<'a> {
    pub(super) model: &'a Model,
    pub(super) branches: &'a Table<TypeId>,
}

/// The index of a branch, and its value.
type Selected<'j> = (usize, &'j Json<'j>);

impl Union<'_> {
    pub(super) fn labelled<'j>(self, json: &'j Json<'j>) -> Option<Selected<'j>> {
        let (label, value) = match (json, json.members()) {
            (Json::Null, _) => ("null", json),
            (_, [(label, value)]) => (label.as_ref(), value),
            _ => return None,
        };
        self.branches.find(label).map(|(index, _)| (index, value))
    }

    /// Null needs no label, so `{"null": null}` is a map or a record.
    fn labelled_readably<'j>(self, json: &'j Json<'j>) -> Option<Selected<'j>> {
        if json.get("null").is_some() { None } else { self.labelled(json) }
    }

    /// Selects in the readable notation. Only the outer level of `json` counts.
    pub(super) fn select<'j>(
        self,
        json: &'j Json<'j>,
        work: &mut TreeSize,
    ) -> Result<Selected<'j>, InvalidRecord> {
        if let Some(selected) =
            self.labelled_readably(json).or(self.only_branch().map(|only| (only, json)))
        {
            return Ok(selected);
        }
        if self.branches.entries.len() > BRANCHES_MAX {
            return Err(self.expected_label());
        }
        let mut fitting = Vec::new();
        for (index, (label, id)) in self.branches.entries.iter().enumerate() {
            if self.fits(*id, json, work)? {
                fitting.push((index, label));
            }
        }
        match fitting[..] {
            [(index, _)] => Ok((index, json)),
            [] => Err(self.expected_label()),
            _ => Err(InvalidRecord::new(format_args!(
                "the value is ambiguous; write {}",
                notations(fitting.iter().map(|(_, label)| *label))
            ))),
        }
    }

    pub(super) fn expected_label(self) -> InvalidRecord {
        let labels = self.branches.entries.iter().map(|(label, _)| label);
        InvalidRecord::new(format_args!("expected a union: {}", notations(labels)))
    }

    /// Whether `json`, which is no object, selects the branch `id`.
    pub(super) fn identifies(self, id: TypeId, json: &str) -> bool {
        self.only_branch().is_some()
            || Json::parse(json, &mut TreeSize::default()).is_ok_and(|json| self.selects(id, &json))
    }

    pub(super) fn identifies_record(self, id: TypeId, fields: &Table<Field>) -> bool {
        let members = fields.entries.iter().map(|(name, _)| (name.into(), Json::Null));
        self.selects(id, &Json::Object(members.collect()))
    }

    /// Beside a record, a map always has a label, because its keys are not known in advance.
    pub(super) fn identifies_map(self, id: TypeId, only_key: Option<&str>) -> bool {
        let is_record = |(_, id): &(_, TypeId)| matches!(self.model.types[*id], Type::Record(..));
        let members = only_key.map(|key| (key.into(), Json::Null));
        !self.branches.entries.iter().take(BRANCHES_MAX).any(is_record)
            && self.selects(id, &Json::Object(members.into_iter().collect()))
    }

    fn selects(self, id: TypeId, json: &Json<'_>) -> bool {
        let selected = self.select(json, &mut TreeSize::default());
        self.labelled_readably(json).is_none()
            && selected.is_ok_and(|(index, _)| self.branches.entries[index].1 == id)
    }

    /// The branch of an optional value.
    fn only_branch(self) -> Option<usize> {
        let labels = self.branches.entries.iter().map(|(label, _)| label).enumerate();
        let mut others = labels.filter(|(_, label)| *label != "null").map(|(index, _)| index);
        let first = others.next()?;
        others.next().is_none().then_some(first)
    }

    fn fits(self, id: TypeId, json: &Json<'_>, work: &mut TreeSize) -> Result<bool, InvalidRecord> {
        let is_scalar = !matches!(json, Json::Array(_) | Json::Object(_));
        if let Some(logical) = self.model.logical_types.get(&id) {
            return Ok(is_scalar && logical.write(json, &mut Vec::new()).is_ok());
        }
        Ok(match (&self.model.types[id], json) {
            (Type::Array(_), Json::Array(_)) | (Type::Map(_), Json::Object(_)) => true,
            (Type::Record(_, fields), Json::Object(members)) => fits_record(fields, members, work)?,
            (of, _) => is_scalar && scalar(of, json, Notation::Readable, &mut Vec::new()).is_ok(),
        })
    }
}

fn fits_record(
    fields: &Table<Field>,
    members: &[Member<'_>],
    work: &mut TreeSize,
) -> Result<bool, InvalidRecord> {
    let named = members.iter().map(|(name, _)| fields.find(name).map(|(_, field)| field));
    let Some(given) = named.collect::<Option<Vec<_>>>() else { return Ok(false) };
    work.add_values(fields.entries.len() - given.len())?;
    let is_required = |field: &&Field| field.simple_default.is_none();
    let required = fields.entries.iter().map(|(_, field)| field).filter(is_required);
    Ok(required.count() == given.into_iter().filter(is_required).count())
}

fn notations<'l>(labels: impl Iterator<Item = &'l String>) -> String {
    let notation = |label: &String| match label.as_str() {
        "null" => "null".to_owned(),
        _ => format!("{{\"{label}\": ...}}"),
    };
    labels.map(notation).collect::<Vec<_>>().join(" or ")
}
