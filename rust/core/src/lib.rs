//! The matching core of Sardonyx, free of Python.
//!
//! - **Documents.** [`document`] turns XML or JSON into a flat tree. [`timestamps`] reads event times, [`fields`] reads
//!   typed values for the columns of a table, and [`schema`] is what a DTD says of documents.
//! - **Languages.** [`library`] has values and functions. [`xpath`] parses XPath 1.0 and evaluates all languages,
//!   [`xquery`] parses XQuery and XPath 3.1, and [`xscl`] parses joins. [`budget`] bounds the work on one document.
//! - **Filters.** [`pattern`] says what a query asks of a document, and [`paths`] and [`predicates`] find what a
//!   document shares with many subscriptions. [`index`] stores subscriptions, [`population`] lets them change during
//!   matching, and [`matcher`] answers which of them a document satisfies. [`readings`] finds the values that filters
//!   cannot read.
//! - **Transformations and joins.** [`transform`] builds results, and [`join`] relates documents over time.
//!   [`subscriptions`] holds all three kinds under one set of ids.
//! - **Matching elsewhere.** [`projection`] and [`restructuring`] shrink the documents that travel between sites, and
//!   [`relational`] makes rows of documents and queries for databases.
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
