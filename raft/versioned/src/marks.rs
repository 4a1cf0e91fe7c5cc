//! Marks for the fields and variants that a version adds, for serde's attribute `with`.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{FIRST, NEWEST, pass};

/// A field of version `V`: `#[serde(default, with = "versioned::Since::<2>")]`.
///
/// Older versions have no bytes for it, and decode it as the default of its type, which must
/// therefore never change. Any other value needs version `V`.
pub struct Since<const V: u8>;

/// Like [`Since`], but omitted for an older reader, whatever its value. For what nodes report,
/// which must arrive during an upgrade too. Never for what a user has asked for.
pub struct OptionalSince<const V: u8>;

/// A variant of version `V`, at the end of its enum. The mark goes on its first field:
/// `Pin(#[serde(with = "versioned::VariantSince::<2>")] JobId)`.
pub struct VariantSince<const V: u8>;

/// A variant of version `V` without fields, at the end of its enum:
/// `#[serde(with = "versioned::UnitVariantSince::<2>")]`.
pub struct UnitVariantSince<const V: u8>;

impl<const V: u8> Since<V> {
    /// Called by serde.
    pub fn serialize<T, S>(value: &T, to: S) -> Result<S::Ok, S::Error>
    where
        T: Serialize + Default + PartialEq,
        S: Serializer,
    {
        if exists::<V>() {
            return value.serialize(to);
        }
        if *value != T::default() {
            pass::require(V);
        }
        to.serialize_unit()
    }

    /// Called by serde.
    pub fn deserialize<'de, T, D>(from: D) -> Result<T, D::Error>
    where
        T: Deserialize<'de> + Default,
        D: Deserializer<'de>,
    {
        if exists::<V>() {
            T::deserialize(from)
        } else {
            Ok(T::default())
        }
    }
}

impl<const V: u8> OptionalSince<V> {
    /// Called by serde.
    pub fn serialize<T, S>(value: &T, to: S) -> Result<S::Ok, S::Error>
    where
        T: Serialize + Default + PartialEq,
        S: Serializer,
    {
        if pass::current().reader < V {
            return to.serialize_unit();
        }
        Since::<V>::serialize(value, to)
    }

    /// Called by serde.
    pub fn deserialize<'de, T, D>(from: D) -> Result<T, D::Error>
    where
        T: Deserialize<'de> + Default,
        D: Deserializer<'de>,
    {
        Since::<V>::deserialize(from)
    }
}

impl<const V: u8> VariantSince<V> {
    /// Called by serde.
    pub fn serialize<T: Serialize, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error> {
        if !exists::<V>() {
            pass::require(V);
        }
        value.serialize(to)
    }

    /// Called by serde.
    pub fn deserialize<'de, T, D>(from: D) -> Result<T, D::Error>
    where
        T: Deserialize<'de>,
        D: Deserializer<'de>,
    {
        if !exists::<V>() {
            return Err(D::Error::custom("the variant is newer than its record"));
        }
        T::deserialize(from)
    }
}

impl<const V: u8> UnitVariantSince<V> {
    /// Called by serde.
    pub fn serialize<S: Serializer>(to: S) -> Result<S::Ok, S::Error> {
        VariantSince::<V>::serialize(&(), to)
    }

    /// Called by serde.
    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<(), D::Error> {
        VariantSince::<V>::deserialize(from)
    }
}

/// True if the current pass has the additions of version `V`.
fn exists<const V: u8>() -> bool {
    const { assert!(FIRST < V && V <= NEWEST, "a mark must be from 2 to NEWEST") };
    V <= pass::current().version
}
