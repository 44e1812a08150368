//! Replica sets of production size. `make scale` runs each of these steps alone; the other tests are their small versions. The step
//! `full_set` needs the console, so it is among the tests of `coffer-admin`.

mod aging;
mod background;
mod large_load;
mod mongodb;
mod slow_link;
mod spread;
