//! Which tenant a database name belongs to.
