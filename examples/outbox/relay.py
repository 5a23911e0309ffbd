"""Moves one topic's rows from a PostgreSQL outbox to logd. See examples/outbox/README.md."""

import json
import logging
import os
import sys
import time
from dataclasses import dataclass
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import psycopg

log = logging.getLogger("relay")


@dataclass
class Row:
    id: int
    request_id: str
    key: str | None
    value: str

    def record_line(self) -> str:
        headers = {"outbox-id": self.request_id}
        return json.dumps({"id": self.request_id, "key": self.key, "value": self.value, "headers": headers})


def append(url: str, rows: list[Row]) -> dict[int, str]:
    """Returns the error of each refused row, by id. All other rows are durable in logd."""
    headers = {"Content-Type": "application/x-ndjson", "Logd-Client": "outbox"}
    if token := os.getenv("LOGD_TOKEN"):
        headers["Authorization"] = f"Bearer {token}"
    body = "\n".join(row.record_line() for row in rows).encode()
    try:
        with urlopen(Request(url, body, headers), timeout=30) as response:
            # A redirect or a wrong URL can also end in status 200, and must not delete rows.
            if len(json.load(response).get("offsets", [])) != len(rows):
                raise ValueError(f"{url} did not return an offset for each row")
            return {}
    except HTTPError as e:
        error = f"{e.code} {e.read().decode(errors='replace').strip()}"
        if e.code not in (400, 413, 422):  # no row is at fault
            raise OSError(error) from e
    if len(rows) == 1:
        return {rows[0].id: error}
    half = len(rows) // 2  # the request ids make it safe to send the good rows again
    return append(url, rows[:half]) | append(url, rows[half:])


def relay_batch(db: psycopg.Connection, server: str, topic: str) -> int:
    """Returns the number of rows that it has handled."""
    with db.transaction():
        # Relays take turns, which keeps the rows in order.
        db.execute("SELECT pg_advisory_xact_lock(hashtext('outbox'), hashtext(%s))", [topic])
        found = db.execute(
            "SELECT id, request_id::text, key, value FROM outbox"
            " WHERE topic = %s AND error IS NULL ORDER BY id LIMIT 200",
            [topic],
        )
        rows = [Row(*columns) for columns in found]
        if not rows:
            return 0
        refused = append(f"{server}/v1/topics/{topic}/records", rows)
        for row_id, error in refused.items():
            log.error("row %d is refused: %s", row_id, error)
            db.execute("UPDATE outbox SET error = %s WHERE topic = %s AND id = %s", [error, topic, row_id])
        # A range of ids could include a row that has committed since the SELECT.
        appended = [row.id for row in rows if row.id not in refused]
        db.execute("DELETE FROM outbox WHERE topic = %s AND id = ANY(%s)", [topic, appended])
    return len(rows)


def main(server: str, topic: str) -> None:
    while True:
        try:
            with psycopg.connect(os.getenv("DATABASE_URL", ""), autocommit=True, client_encoding="utf8") as db:
                # Without this, a frozen relay would keep the lock for ever.
                db.execute("SET idle_in_transaction_session_timeout = '60s'")
                while True:
                    if relay_batch(db, server, topic) == 0:
                        time.sleep(0.2)
        except (OSError, HTTPException, ValueError, psycopg.Error) as e:
            log.warning("retrying: %s", e)
            time.sleep(1)


if __name__ == "__main__":
    if len(sys.argv) != 3 or not sys.argv[1].startswith(("http://", "https://")):
        sys.exit("usage: relay.py http://localhost:8410 <topic>")
    try:
        main(sys.argv[1].rstrip("/"), sys.argv[2])
    except KeyboardInterrupt:
        pass  # the next relay repeats an unfinished batch
