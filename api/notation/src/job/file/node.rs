//! A job file as a tree. Scalars keep their text: in YAML, `1.10` is a number or a string,
//! depending on its place.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{self, DeserializeSeed, IntoDeserializer, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Error, Value};

/// The key with which YAML includes other mappings.
const MERGE_KEY: &str = "<<";
/// Maximum memory of a tree. Each level of aliases can double it.
const TREE_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Debug)]
pub(super) enum Node {
    /// With its text, if it may stand for a string.
    Scalar(Value, Option<String>),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

impl Node {
    /// Reads the source of this tree again, for the texts of its scalars.
    pub(super) fn with_texts<'de, D: Deserializer<'de>>(
        &self,
        source: D,
    ) -> Result<Node, D::Error> {
        Reader {
            known: Some(self),
            bytes: &Cell::new(0),
        }
        .deserialize(source)
    }

    /// Replaces the merge keys. The keys of a mapping itself take precedence.
    pub(super) fn merged(self) -> Node {
        let entries = match self {
            Node::Scalar(..) => return self,
            Node::List(items) => return Node::List(items.into_iter().map(Node::merged).collect()),
            Node::Map(entries) => entries.into_iter().map(|(key, node)| (key, node.merged())),
        };
        let (included, mut own): (Vec<_>, Vec<_>) = entries.partition(|(key, _)| key == MERGE_KEY);
        let mut keys: BTreeSet<String> = own.iter().map(|(key, _)| key.clone()).collect();
        for node in included.iter().flat_map(|(_, node)| node.items()) {
            match node {
                Node::Map(entries) => own.extend(
                    entries
                        .iter()
                        .filter(|(key, _)| keys.insert(key.clone()))
                        .cloned(),
                ),
                Node::Scalar(..) | Node::List(_) => own.push((MERGE_KEY.into(), node.clone())),
            }
        }
        Node::Map(own)
    }

    /// The items of a list, or else the node itself.
    pub(super) fn items(&self) -> &[Node] {
        match self {
            Node::List(items) => items,
            Node::Scalar(..) | Node::Map(_) => std::slice::from_ref(self),
        }
    }
}

/// Reads a tree. With the tree of an earlier pass, it reads the text of each scalar too.
#[derive(Clone, Copy)]
struct Reader<'a> {
    known: Option<&'a Node>,
    /// The memory that the tree has taken so far.
    bytes: &'a Cell<usize>,
}

impl Reader<'_> {
    /// Counts a node with a text of this length.
    fn count<E: de::Error>(self, length: usize) -> Result<(), E> {
        self.bytes
            .set(self.bytes.get() + size_of::<Node>() + length);
        if self.bytes.get() > TREE_BYTES_MAX {
            return Err(E::custom("too large, with its aliases expanded"));
        }
        Ok(())
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(source: D) -> Result<Node, D::Error> {
        Reader {
            known: None,
            bytes: &Cell::new(0),
        }
        .deserialize(source)
    }
}

impl<'de> DeserializeSeed<'de> for Reader<'_> {
    type Value = Node;

    fn deserialize<D: Deserializer<'de>>(self, source: D) -> Result<Node, D::Error> {
        let node = match self.known {
            Some(Node::Scalar(value, _)) => {
                Node::Scalar(value.clone(), Some(String::deserialize(source)?))
            }
            Some(Node::List(_) | Node::Map(_)) | None => source.deserialize_any(self)?,
        };
        self.count(match &node {
            Node::Scalar(_, Some(text)) | Node::Scalar(Value::String(text), None) => text.len(),
            Node::Scalar(..) | Node::List(_) | Node::Map(_) => 0,
        })?;
        Ok(node)
    }
}

macro_rules! visit_scalars {
    ($($method:ident: $type:ty),*) => {$(
        fn $method<E: de::Error>(self, value: $type) -> Result<Node, E> {
            let converted = serde_json::to_value(value).ok().filter(|value| !value.is_null());
            Ok(Node::Scalar(converted.unwrap_or_else(|| value.to_string().into()), None))
        }
    )*};
}

impl<'de> Visitor<'de> for Reader<'_> {
    type Value = Node;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a value without a tag")
    }

    visit_scalars!(visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_f64: f64);
    visit_scalars!(visit_i128: i128, visit_u128: u128, visit_str: &str);

    fn visit_unit<E: de::Error>(self) -> Result<Node, E> {
        Ok(Node::Scalar(Value::Null, None))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Node, A::Error> {
        let known = self.known.map_or(&[][..], Node::items);
        let mut items = Vec::new();
        while let Some(item) = list.next_element_seed(Reader {
            known: known.get(items.len()),
            ..self
        })? {
            items.push(item);
        }
        Ok(Node::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Node, A::Error> {
        let mut entries = Vec::new();
        while let Some(key) = map.next_key::<String>()? {
            self.count(key.len())?;
            let known = match self.known {
                Some(Node::Map(known)) => known.get(entries.len()).map(|(_, node)| node),
                Some(Node::Scalar(..) | Node::List(_)) | None => None,
            };
            entries.push((key, map.next_value_seed(Reader { known, ..self })?));
        }
        Ok(Node::Map(entries))
    }
}

impl<'de> IntoDeserializer<'de, Error> for &'de Node {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for &'de Node {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Node::Scalar(value, _) => {
                // Some programs write every number with a decimal point.
                let float = value.as_f64().filter(|_| value.is_f64());
                match float.and_then(|float| float.to_string().parse().ok()) {
                    Some(whole) => visitor.visit_i64(whole),
                    None => value.deserialize_any(visitor),
                }
            }
            Node::List(items) => SeqDeserializer::new(items.iter()).deserialize_any(visitor),
            Node::Map(entries) => {
                let entries = entries.iter().map(|(key, node)| (key.as_str(), node));
                MapDeserializer::new(entries).deserialize_any(visitor)
            }
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Node::Scalar(_, Some(text)) => visitor.visit_str(text),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Node::Scalar(Value::Null, _) => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self {
            Node::Scalar(value, _) => value.deserialize_enum(name, variants, visitor),
            _ => self.deserialize_any(visitor),
        }
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str bytes byte_buf unit unit_struct
        newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}
