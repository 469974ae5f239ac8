//! The matching core of Sardonyx, free of Python.
//!
//! Rooms, lower ones first: [`document`] turns bytes into a flat tree, [`library`] has values and functions,
//! [`xpath`] parses XPath 1.0 and evaluates all languages, [`xquery`] parses XQuery and XPath 3.1, [`xscl`] parses joins,
//! [`pattern`] says what a query asks of a document, [`paths`] and [`predicates`] find what a document shares with many
//! subscriptions, [`index`] keeps a population of subscriptions, [`matcher`] answers which of them a document satisfies,
//! [`schema`] is what a DTD says of documents, [`relational`] makes rows of documents for databases that match,
//! [`timestamps`] reads event times, [`readings`] finds the values that filters cannot read, and [`fields`] reads typed
//! values for the columns of a table.
#![deny(unsafe_code)]

pub mod budget;
pub mod document;
pub mod fields;
pub mod index;
pub mod join;
pub mod library;
pub mod matcher;
pub mod paths;
pub mod pattern;
pub mod population;
pub mod predicates;
pub mod projection;
pub mod readings;
pub mod relational;
pub mod restructuring;
pub mod schema;
pub mod subscriptions;
pub mod timestamps;
pub mod transform;
pub mod xpath;
pub mod xquery;
pub mod xscl;
