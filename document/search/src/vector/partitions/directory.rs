//! The centres of a space's partitions while a command places vectors.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use super::{
    super::{Space, rotation::padded},
    Id, Placement, ROOT, Sizes,
    bisection::{bisect, mean},
    centres::{Row, add_row},
    position_of,
};
use crate::{
    KeyChanges, Store,
    definition::VectorField,
    error::{Result, SearchError},
    keys,
};

/// The second partition of a vector is chosen among so many partitions that are closest after the vector's home.
const SECOND_CHOICES: usize = 15;

pub const MISSING_CENTRE: SearchError = SearchError::Damaged("the centre of a partition is missing");

/// The centres of a space's partitions while a command places vectors.
pub struct Directory<'a> {
    store: &'a dyn Store,
    field: &'a VectorField,
    space: Space,
    sizes: Sizes,
    /// The tables that were read, with their changes. An empty table doesn't exist.
    tables: BTreeMap<Id, Vec<u8>>,
    changed: BTreeSet<Id>,
}

/// A row of a table, with its squared distance from a position.
struct Near {
    distance: f32,
    id: Id,
    table: Id,
    place: usize,
}

impl<'a> Directory<'a> {
    pub fn new(store: &'a dyn Store, field: &'a VectorField, space: Space, sizes: Sizes) -> Self {
        Self { store, field, space, sizes, tables: BTreeMap::new(), changed: BTreeSet::new() }
    }

    /// Makes the first group, of these partitions.
    pub fn begin(&mut self, placement: &mut Placement, partitions: [(Id, Vec<f32>); 2]) {
        let group = placement.new_id();
        let mut table = Vec::new();
        partitions.iter().for_each(|(id, centre)| add_row(&mut table, *id, centre));
        self.set(group, table);
        let mut root = Vec::new();
        add_row(
            &mut root,
            group,
            &position_of(self.field, mean(&partitions.map(|(_, centre)| centre), &[0, 1])),
        );
        self.set(ROOT, root);
    }

    /// The home of the vector at `position`, and its second partition.
    ///
    /// A query misses the home mostly if the query lies in the direction of the vector's remainder there. So the second partition is one in
    /// which the remainder is short, and about at right angles to the first (Sun and others, "SOAR", 2023).
    pub fn choose(&mut self, position: &[f32]) -> Result<[Id; 2]> {
        let mut nearest = Vec::new();
        for group in self.groups_around(position)? {
            if nearest.len() >= self.sizes.compared_centres {
                break;
            }
            self.measure(group, position, &mut nearest)?;
        }
        if nearest.len() > SECOND_CHOICES + 1 {
            nearest.select_nth_unstable_by(SECOND_CHOICES, Near::order);
            nearest.truncate(SECOND_CHOICES + 1);
        }
        nearest.sort_unstable_by(Near::order);
        let (home, others) = nearest.split_first().ok_or(MISSING_CENTRE)?;
        let row = |near: &Near| Row::at(&self.tables[&near.table], position.len(), near.place);
        let home_centre = row(home).centre();
        let loss = |other: &Near| {
            let product = (other.distance + home.distance - row(other).squared_distance(&home_centre)) / 2.0;
            other.distance + if home.distance > 0.0 { product / home.distance * product } else { 0.0 }
        };
        let second = others
            .iter()
            .map(|other| (loss(other), other.id))
            .min_by(|first, second| first.0.total_cmp(&second.0));
        Ok([home.id, second.ok_or(MISSING_CENTRE)?.1])
    }

    /// Replaces the centre of the partition `old`, which is near `position`, by the centres of the `new` partitions.
    pub fn replace(
        &mut self,
        placement: &mut Placement,
        (old, position): (Id, &[f32]),
        new: &[(Id, Vec<f32>)],
    ) -> Result<()> {
        let group = self.group_of(old, position)?;
        match self.replace_row(group, old, new)? {
            0 => self.replace_row(ROOT, group, &[]).map(drop),
            count if count > self.sizes.max_centres => self.split_group(placement, group),
            _ => Ok(()),
        }
    }

    /// Removes all tables, and returns the ids of the partitions.
    pub fn clear(&mut self) -> Result<Vec<Id>> {
        let mut take_ids = |id| -> Result<Vec<Id>> {
            let ids = self.rows(id)?.map(|row| row.id).collect();
            self.set(id, Vec::new());
            Ok(ids)
        };
        let groups = take_ids(ROOT)?;
        Ok(groups.into_iter().map(take_ids).collect::<Result<Vec<_>>>()?.concat())
    }

    /// Adds the changed tables to `out`.
    pub fn finish(self, out: &mut KeyChanges) {
        let changed = self.tables.into_iter().filter(|(id, _)| self.changed.contains(id));
        out.extend(
            changed
                .map(|(id, table)| (self.space.key(keys::CENTRES, id), (!table.is_empty()).then_some(table))),
        );
    }

    fn rows(&mut self, id: Id) -> Result<impl ExactSizeIterator<Item = Row<'_>>> {
        let table = match self.tables.entry(id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                new.insert(self.store.get(&self.space.key(keys::CENTRES, id))?.ok_or(MISSING_CENTRE)?)
            }
        };
        Row::all(table, padded(self.field.dimensions))
    }

    fn set(&mut self, id: Id, table: Vec<u8>) {
        self.tables.insert(id, table);
        self.changed.insert(id);
    }

    /// Adds the rows of `table` to `out`.
    fn measure(&mut self, table: Id, position: &[f32], out: &mut Vec<Near>) -> Result<()> {
        let rows = self.rows(table)?.enumerate();
        out.extend(rows.map(|(place, row)| Near {
            distance: row.squared_distance(position),
            id: row.id,
            table,
            place,
        }));
        Ok(())
    }

    /// All groups, the closest first.
    fn groups_around(&mut self, position: &[f32]) -> Result<Vec<Id>> {
        let mut groups = Vec::new();
        self.measure(ROOT, position, &mut groups)?;
        groups.sort_unstable_by(Near::order);
        Ok(groups.iter().map(|group| group.id).collect())
    }

    fn group_of(&mut self, partition: Id, position: &[f32]) -> Result<Id> {
        for group in self.groups_around(position)? {
            if self.rows(group)?.any(|row| row.id == partition) {
                return Ok(group);
            }
        }
        Err(MISSING_CENTRE)
    }

    /// Returns how many rows the table has afterwards.
    fn replace_row(&mut self, id: Id, old: Id, new: &[(Id, Vec<f32>)]) -> Result<usize> {
        let mut table = Vec::new();
        let kept = self.rows(id)?.filter(|row| row.id != old).inspect(|row| row.copy_to(&mut table)).count();
        new.iter().for_each(|(id, centre)| add_row(&mut table, *id, centre));
        self.set(id, table);
        Ok(kept + new.len())
    }

    fn split_group(&mut self, placement: &mut Placement, group: Id) -> Result<()> {
        let centres = Vec::from_iter(self.rows(group)?.map(|row| row.centre()));
        let whole = self.tables[&group].clone();
        let mut halves = Vec::new();
        for (id, half) in [group, placement.new_id()].into_iter().zip(bisect(&centres, |_| true)) {
            let mut table = Vec::new();
            half.places
                .iter()
                .for_each(|place| Row::at(&whole, half.centre.len(), *place).copy_to(&mut table));
            self.set(id, table);
            halves.push((id, position_of(self.field, half.centre)));
        }
        self.replace_row(ROOT, group, &halves).map(drop)
    }
}

impl Near {
    /// The closer first. Among equals, the newer partition, which a split has left room in.
    fn order(&self, other: &Self) -> std::cmp::Ordering {
        self.distance.total_cmp(&other.distance).then(other.id.cmp(&self.id))
    }
}
