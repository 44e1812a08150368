"""MongoEngine's text and geospatial queries, with the indexes that it creates by itself."""

import sys

import mongoengine as me

DATABASE = "application_mongoengine"


class Cafe(me.Document):
    name = me.StringField()
    review = me.StringField()
    location = me.PointField()
    delivers_to = me.PolygonField()
    on_map = me.GeoPointField()
    meta = {"indexes": [{"fields": ["$name", "$review"], "weights": {"name": 10, "review": 2}}]}  # noqa: RUF012


def square(x, y, half):
    return [[[x + dx * half, y + dy * half] for dx, dy in [(-1, -1), (1, -1), (1, 1), (-1, 1), (-1, -1)]]]


def names(cafes):
    return [cafe.name for cafe in cafes]


me.connect(DATABASE, host=sys.argv[1], uuidRepresentation="standard").drop_database(DATABASE)
for name, review, x in [
    ("Harbour", "Fine cakes", 13.0),
    ("Cake Corner", "Loud", 13.1),
    ("Mill", "Quiet", 14.0),
]:
    Cafe(name=name, review=review, location=[x, 52], delivers_to=square(x, 52, 0.2), on_map=[x, 52]).save()

ranked = Cafe.objects.search_text("cake").order_by("$text_score")
assert [(cafe.name, cafe.get_text_score()) for cafe in ranked] == [("Cake Corner", 7.5), ("Harbour", 1.5)]
assert Cafe.objects.search_text("cake -loud").count() == 1

nearby = Cafe.objects(location__near=[13.2, 52], location__max_distance=20_000)
assert names(nearby) == ["Cake Corner", "Harbour"]
assert names(Cafe.objects(location__near=[13.2, 52], location__min_distance=20_000)) == ["Mill"]
assert names(Cafe.objects(location__geo_within=square(14, 52, 0.5))) == ["Mill"]
assert names(Cafe.objects(location__geo_within_sphere=[[14, 52], 0.001])) == ["Mill"]
assert names(Cafe.objects(delivers_to__geo_intersects=[13.25, 52])) == ["Cake Corner"]
assert names(Cafe.objects(on_map__near=[15, 52])) == ["Mill", "Cake Corner", "Harbour"]
assert names(Cafe.objects(on_map__near=[15, 52], on_map__max_distance=1.5)) == ["Mill"]
assert names(Cafe.objects(on_map__near_sphere=[12, 52]).limit(1)) == ["Harbour"]
assert names(Cafe.objects(on_map__within_box=[(13.5, 51), (15, 53)])) == ["Mill"]
assert names(Cafe.objects(on_map__within_distance=[(13, 52), 0.05])) == ["Harbour"]
