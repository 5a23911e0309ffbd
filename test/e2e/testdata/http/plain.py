"""Appends, reads and follows with the standard library. The argument is the URL of a topic's records."""
import json, sys
from urllib.error import HTTPError
from urllib.request import Request, urlopen

url, value = sys.argv[1], bytes(range(256))
tail = urlopen(Request(url, headers={"Accept": "text/event-stream"}))
assert json.load(urlopen(Request(url, value, {"Logd-Key": "k"})))["offset"] == 0
assert urlopen(url + "/0").read() == value
assert next(json.loads(line[5:]) for line in tail if line.startswith(b"data:"))["key"] == "k"
try:
    urlopen(url, bytes(20 << 20))
except HTTPError as e:
    print(e.code, json.load(e)["reason"])
