"""Geometries and geospatial queries, also at the poles and across the date line."""

from math import asin, atan2, cos, degrees, pi, radians, sin
from random import Random

from case import Document

Position = list[float]

_EARTH_RADIUS = 6_378_100


def _moved(start: Position, bearing: float, angle: float) -> Position:
    longitude, latitude = map(radians, start)
    north, east = sin(angle) * cos(bearing), sin(angle) * sin(bearing)
    outward = cos(latitude) * cos(angle) - sin(latitude) * north
    height = sin(latitude) * cos(angle) + cos(latitude) * north
    return [(degrees(longitude + atan2(east, outward)) + 180) % 360 - 180, degrees(asin(height))]


class Places:
    def __init__(self, random: Random) -> None:
        self._random = random
        # The last is a corner of S2's cube.
        self._center = random.choice([[13.4, 52.5], [0.0, 90.0], [0.0, -90.0], [180.0, -17.0], [45.0, 35.26]])
        # In radians.
        self._reach = random.choice([0.001, 0.05, 1.0])
        keys: list[Document] = [{}, {"at": "2dsphere"}, {"kind": 1, "at": "2dsphere"}, {"at": "2d"}]
        self._key = random.choice(keys)
        self._has_shapes = self._key.get("at") != "2d" and random.random() < 0.7

    def _position(self) -> Position:
        return _moved(self._center, self._random.uniform(0, 2 * pi), self._random.uniform(0, self._reach))

    def _rings(self, size: float) -> list[list[Position]]:
        # S2 searches the edges of large polygons in an index.
        corners = self._random.choice([5, 6, 7, 8, 9, 60])
        center, turn = self._position(), self._random.choice([-2, 2]) * pi

        def ring(radius: float) -> list[Position]:
            angles = (radius * self._random.uniform(0.5, 1) for _ in range(corners))
            points = [_moved(center, turn * place / corners, angle) for place, angle in enumerate(angles)]
            return [*points, points[0]]

        return [ring(size * self._reach * share) for share in self._random.choice([[1.0], [1.0, 0.3]])]

    def _geometry(self, size: float) -> Document:
        rings = self._rings(size)
        forms: Document = {
            "Point": rings[0][0],
            "MultiPoint": rings[0][:3],
            "LineString": rings[0][:3],
            "MultiLineString": [rings[0][:2], rings[0][2:4]],
            "Polygon": rings,
            "MultiPolygon": [rings, self._rings(size)],
        }
        kind = self._random.choice(list(forms))
        return {"type": kind, "coordinates": forms[kind]}

    def setup(self) -> list[Document]:
        places = (self._geometry(0.1) if self._has_shapes and n % 3 else self._position() for n in range(120))
        documents = [{"_id": number, "kind": number % 2, "at": at} for number, at in enumerate(places)]
        index: Document = {"createIndexes": "c", "indexes": [{"key": self._key, "name": "at"}]}
        return [{"insert": "c", "documents": documents}, *([index] if self._key else [])]

    def command(self) -> Document:
        random, at = self._random, self._position()
        angle, kind = random.uniform(0, 2 * self._reach), random.choice([0, {"$in": [0, 1]}, {"$gte": 1}])
        if self._key and random.random() < 0.4:
            return self._nearest(at, angle, {"kind": kind})
        areas: list[Document] = [
            {"$geoWithin": {"$geometry": {"type": "Polygon", "coordinates": self._rings(0.8)}}},
            {"$geoIntersects": {"$geometry": self._geometry(0.5)}},
            {"$geoWithin": {"$centerSphere": [at, angle]}},
            {"$geoWithin": {"$center": [at, degrees(angle)]}},
            {"$geoWithin": {"$box": [at, self._position()]}},
            {"$geoWithin": {"$polygon": self._rings(0.8)[0]}},
        ]
        # With a 2d index, MongoDB loses matches of a cap beyond a pole or the date line.
        wraps = self._key.get("at") == "2d" and (angle > 0.1 or abs(at[0]) > 90 or abs(at[1]) > 70)
        query = {"at": random.choices(areas, [3, 4, 0 if wraps else 3, 1, 1, 1])[0], "kind": kind}
        if random.random() < 0.1:
            return {
                "update": "c",
                "updates": [{"q": query, "u": {"$bit": {"kind": {"xor": 1}}}, "multi": True}],
            }
        return {"find": "c", "filter": query, "projection": {"_id": 1}, "batchSize": 7}

    def _nearest(self, at: Position, angle: float, query: Document) -> Document:
        point: object = at
        is_spherical = self._random.random() < 0.5
        if not is_spherical and self._key["at"] == "2d":
            angle = degrees(angle)
        elif not is_spherical:
            point, angle = {"type": "Point", "coordinates": at}, angle * _EARTH_RADIUS
        # MongoDB's 2d indexes don't wrap around the sphere.
        elif self._key["at"] == "2d":
            is_spherical = False
        bounds = self._random.choice([{}, {"maxDistance": angle}, {"minDistance": angle / 2}])
        stage = {"near": point, "spherical": is_spherical, "query": query, "distanceField": "d", **bounds}
        distances = {"$group": {"_id": 0, "in order": {"$push": "$d"}}}
        return {"aggregate": "c", "pipeline": [{"$geoNear": stage}, {"$limit": 30}, distances], "cursor": {}}
