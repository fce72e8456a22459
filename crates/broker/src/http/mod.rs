//! The HTTP listeners for clients, and the authentication that they share with the console and the metrics (`monitoring/http`).

mod anonymous;
mod login;
mod queues;

pub(crate) mod access;
pub(crate) mod capture;
pub(crate) mod registry;
pub(crate) mod rest;
