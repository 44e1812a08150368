//! The gate that every use of a tenant's database passes.
