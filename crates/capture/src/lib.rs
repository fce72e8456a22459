//! Records that arrive over HTTP: events from PostHog's SDKs, and Confluent's REST produce route.
