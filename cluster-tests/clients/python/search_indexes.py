"""The prose tests for search indexes in the drivers' specification "Index Management", by their numbers."""

import unittest

from pymongo import WriteConcern
from pymongo.errors import OperationFailure
from pymongo.operations import SearchIndexModel
from pymongo.read_concern import ReadConcern

from support import Case, Document, wait_for

STATIC: Document = {"mappings": {"dynamic": False}}
DYNAMIC: Document = {"mappings": {"dynamic": True}}
VECTORS: Document = {
    "fields": [{"type": "vector", "path": "plot_embedding", "numDimensions": 1536, "similarity": "euclidean"}]
}


class SearchIndexes(Case):
    def setUp(self) -> None:
        super().setUp()
        self.db.create_collection(self.collection.name)

    def ready(self, name: str) -> Document:
        def look() -> Document | None:
            listed = self.collection.list_search_indexes(name)
            return next((one for one in listed if one["queryable"] and one["status"] == "READY"), None)

        return wait_for(f"the search index {name}", look)

    def create(self, name: str, definition: Document, index_type: str | None = None) -> Document:
        model = SearchIndexModel(definition, name, index_type)
        self.assertEqual(self.collection.create_search_index(model), name)
        return self.ready(name)

    def test_1_an_index_is_created_and_listed(self) -> None:
        self.assert_has(self.create("words", STATIC), name="words", latestDefinition=STATIC)

    def test_2_several_are_created_at_once(self) -> None:
        names = ["first", "second"]
        models = [SearchIndexModel(STATIC, name) for name in names]
        self.assertEqual(self.collection.create_search_indexes(models), names)
        for name in names:
            self.assert_has(self.ready(name), name=name, latestDefinition=STATIC)

    def test_3_an_index_is_dropped(self) -> None:
        self.create("words", STATIC)
        self.collection.drop_search_index("words")
        wait_for("an empty list", lambda: not list(self.collection.list_search_indexes()))

    def test_4_an_index_is_updated(self) -> None:
        self.create("words", STATIC)
        self.collection.update_search_index("words", DYNAMIC)
        self.assert_has(self.ready("words"), latestDefinition=DYNAMIC)

    def test_5_a_drop_in_a_missing_collection_is_no_error(self) -> None:
        self.db.missing.drop_search_index("words")
        self.client.missing.missing.drop_search_index("words")

    def test_6_the_concerns_of_the_collection_are_no_obstacle(self) -> None:
        self.collection = self.collection.with_options(
            write_concern=WriteConcern(w=1), read_concern=ReadConcern("majority")
        )
        self.assert_has(self.create("words", STATIC), latestDefinition=STATIC)

    def test_7_an_index_has_its_type(self) -> None:
        self.assert_has(self.create("implicit", STATIC), type="search")
        self.assert_has(self.create("explicit", STATIC, "search"), type="search")
        self.assert_has(self.create("vectors", VECTORS, "vectorSearch"), type="vectorSearch")

    def test_8_a_vector_index_needs_its_type(self) -> None:
        with self.assertRaisesRegex(OperationFailure, "Attribute mappings missing"):
            self.create("vectors", VECTORS)

    def test_9_the_server_chooses_the_default_name_and_type(self) -> None:
        self.assertEqual(self.collection.create_search_index({"definition": DYNAMIC}), "default")
        self.assert_has(self.ready("default"), type="search")


if __name__ == "__main__":
    unittest.main(verbosity=2)
