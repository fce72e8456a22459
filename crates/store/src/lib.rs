//! The object store client, and the tasks that run the state machines of `stream-remote` against it.
