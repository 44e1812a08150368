"""PyPI's atlasapi reads a cluster and a window, and manages a database user, with which PyMongo logs in."""

import json
import os

import pymongo
from atlasapi.atlas import Atlas
from atlasapi.settings import Settings
from atlasapi.specs import DatabaseUsersPermissionsSpecs, IAMType, RoleSpecs

SCENE = json.loads(os.environ["SCENE"])
Settings.BASE_URL = SCENE["url"]
atlas = Atlas(SCENE["ownerKey"]["publicKey"], SCENE["ownerKey"]["privateKey"], SCENE["group"])


def insert(password):
    """Returns the code of the refusal, or 0."""
    with pymongo.MongoClient(
        cluster.mongo_uri, username="app", password=password, tlsCAFile=os.environ["SSL_CERT_FILE"]
    ) as client:
        try:
            client.shop.orders.insert_one({})
        except pymongo.errors.OperationFailure as refusal:
            return refusal.code
    return 0


cluster = atlas.Clusters.get_single_cluster_as_obj("orders")
assert atlas.MaintenanceWindows.current_config().hourOfDay is None

user = DatabaseUsersPermissionsSpecs("app", "first password", IAMType.NONE)
user.add_role("shop", RoleSpecs.read)
atlas.DatabaseUsers.create_a_database_user(user)
assert "app" in [one["username"] for one in atlas.DatabaseUsers.get_all_database_users(iterable=True)]
assert insert("first password") == 13

# The library's own class for changes fails in its constructor.
change = DatabaseUsersPermissionsSpecs("app", "second password", IAMType.NONE)
change.add_role("shop", RoleSpecs.readWrite)
atlas.DatabaseUsers.update_a_database_user("app", change)
assert insert("second password") == 0

atlas.DatabaseUsers.delete_a_database_user("app")
assert insert("second password") == 18
