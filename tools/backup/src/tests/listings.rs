//! Stores that list in another order, or keep listing a folder without objects.

use super::world::World;
use crate::{
    catalog::{Chain, Target},
    format::{keys::Keys, name::ChainName},
};

/// Adds an empty folder that is newer than the world's only chain.
fn add_empty_folder(world: &World, key: Option<u32>) {
    let name = ChainName { started: world.now(), key, ..world.chains()[0].name };
    world.store.content().lasting_folders.insert(name.to_string());
}

#[test]
fn a_listing_in_another_order_shows_only_a_real_loss() {
    let mut world = World::settled();
    world.store.content().is_reversed = true;
    world.run(120, 1);
    assert_eq!((world.chains().len(), world.metric(0, "gaps_total")), (1, 0.0));

    world.store.content().objects.retain(|(_, name), _| !name.starts_with("base-000002"));
    world.run(120, 1);
    assert_eq!(world.chains().len(), 2);
    world.assert_latest();
}

#[test]
fn an_empty_folder_is_no_chain() {
    let mut world = World::settled();
    let chain = world.chains()[0].name;
    add_empty_folder(&world, Some(1));
    world.store.content().lasting_folders.insert(chain.to_string().replacen("v1", "v2", 1));

    assert_eq!(world.chains().len(), 1);
    assert_eq!(Chain::load_concurrently(&world.archive()).unwrap().len(), 1);
    assert_eq!(world.archive().newest_chain().unwrap(), Some(chain));
    assert_eq!(world.archive().later_format().unwrap(), None);

    world.lose_power();
    world.start_all();
    world.run(60, 1);
    assert_eq!(world.writing().len(), 1, "the folder's key does not stop a writer without one");
    world.assert_latest();
}

#[test]
fn an_empty_folder_does_not_hide_that_the_backup_is_encrypted() {
    let mut world = World::new(1);
    world.key_file = Some(Keys::generate().0);
    world.start(0);
    world.run(20, 1);
    world.lose_power();
    add_empty_folder(&world, None);

    let key_file = world.key_file.take();
    world.start(0);
    world.run(60, 1);
    assert_eq!(world.chains().len(), 1);

    world.key_file = key_file;
    world.restore(Target::Latest, "").unwrap();
}
