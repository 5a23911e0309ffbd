"""Runs the jobs of a logd queue. Put your code in handle. See examples/workers/README.md."""

import base64
import json
import logging
import os
import signal
import sys
import time
import uuid
from contextlib import suppress
from http.client import HTTPException
from threading import Event, Thread
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

CONCURRENCY = int(os.getenv("CONCURRENCY", "4"))
GRACE_SECONDS = float(os.getenv("GRACE_SECONDS", "20"))

log = logging.getLogger("worker")


class GiveUp(Exception):
    """Makes the job dead at once. After any other exception, the queue retries it."""


def handle(value: bytes, cancelled: Event) -> None:
    try:
        mail = json.loads(value)
    except ValueError as e:
        raise GiveUp("the job is not JSON") from e
    log.info("sending to %s", mail["to"])
    if cancelled.wait(mail.get("seconds", 0)):  # stands in for slow work
        raise InterruptedError("cancelled")
    if mail["to"].endswith("@example.net"):
        raise ConnectionError("example.net is down")
    log.info("sent to %s", mail["to"])


class Refused(Exception):
    """A response that no retry can change, such as a missing permission."""


class Worker:
    def __init__(self, queue_url: str) -> None:
        self.queue_url = queue_url
        self.process = str(uuid.uuid4())
        self.stopping = Event()
        self.running: set[Event] = set()  # each event cancels one job
        self.has_failed = False

    def post(self, path: str, params: dict[str, str], until: Event | None = None) -> dict[str, Any] | None:
        """Retries until logd responds. Returns None if the queue is missing, or once `until` is set."""
        headers = {"Content-Type": "application/json", "Logd-Client": "worker"}
        if token := os.getenv("LOGD_TOKEN"):
            headers["Authorization"] = f"Bearer {token}"
        request = Request(f"{self.queue_url}/{path}", json.dumps(params).encode(), headers)
        while until is None or not until.is_set():
            try:
                try:
                    with urlopen(request, timeout=10) as response:
                        return dict(json.load(response))
                except HTTPError as e:
                    error = f"{path}: {e.code} {e.read().decode(errors='replace').strip()}"
                    if e.code < 500 and e.code not in (404, 408, 429):
                        raise Refused(error) from None
                    log.warning("%s", error)
                    if e.code == 404:
                        return None
            except (OSError, HTTPException) as e:  # also while reading an error's body
                log.warning("%s: %s", path, e)
            time.sleep(0.5)
        return None

    def keep_lease(self, receipt: str, lease_ms: int, finished: Event, cancelled: Event) -> None:
        try:
            while not finished.wait(min(lease_ms / 3000, 10)):
                response = self.post("ack", {"receipts": receipt, "action": "extend"}, until=finished)
                if response is None or response["results"] != ["ok"]:
                    return
                lease_ms = response["lease_ms"]
        finally:
            cancelled.set()  # without its lease, the job may be with another worker

    def run_job(self, delivery: dict[str, Any]) -> dict[str, str]:
        """Returns the parameters for the job's ack."""
        finished = Event()
        cancelled = Event()
        self.running.add(cancelled)  # before the check of stopping, or a shutdown could miss the job
        try:
            if self.stopping.is_set():
                return {"action": "release"}
            lease = (delivery["receipt"], delivery["lease_ms"], finished, cancelled)
            Thread(target=self.keep_lease, args=lease, daemon=True).start()
            value = delivery["record"]["value"]
            handle(value.encode() if isinstance(value, str) else base64.b64decode(value["base64"]), cancelled)
            return {"action": "done"}
        except Exception as e:
            if cancelled.is_set():
                log.warning("%s was interrupted", job_name(delivery["record"]))
                return {"action": "release"}
            log.exception("%s has failed", job_name(delivery["record"]))
            return {"action": "give_up" if isinstance(e, GiveUp) else "retry", "reason": repr(e)[:1000]}
        finally:
            finished.set()
            self.running.remove(cancelled)

    def receive_loop(self) -> None:
        # With its own name, a loop gets the same job again if a response is lost.
        # The wait is short because a shutdown lets it end: an aborted receive could leave a job leased.
        params = {"wait": "2s", "worker": str(uuid.uuid4()), "process": self.process}
        try:
            while not self.stopping.is_set():
                response = self.post("receive", params, until=self.stopping)
                if response is None:
                    self.stopping.wait(1)
                    continue
                for delivery in response["deliveries"]:
                    outcome = self.run_job(delivery)
                    self.post("ack", {"receipts": delivery["receipt"], **outcome})
                    if outcome["action"] == "retry":
                        self.stopping.wait(1)  # a broken worker leaves jobs to healthy ones
        except Exception:
            log.exception("cannot continue")
            self.has_failed = True
            self.stopping.set()

    def run(self) -> int:
        """Works until SIGINT or SIGTERM, and returns the exit code."""
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        loops = [Thread(target=self.receive_loop, daemon=True) for _ in range(CONCURRENCY)]
        with suppress(KeyboardInterrupt):
            for loop in loops:
                loop.start()
            self.stopping.wait()
        self.stopping.set()
        log.info("stopping")
        join_all(loops, GRACE_SECONDS)
        for cancelled in self.running.copy():
            cancelled.set()
        join_all(loops, 5)
        return 1 if self.has_failed or any(loop.is_alive() for loop in loops) else 0


def job_name(record: dict[str, Any]) -> str:
    name = f"job {record['offset']}"
    return f"{name} of partition {record['partition']}" if "partition" in record else name


def join_all(threads: list[Thread], seconds: float) -> None:
    deadline = time.monotonic() + seconds
    for thread in filter(Thread.is_alive, threads):
        thread.join(max(deadline - time.monotonic(), 0))


if __name__ == "__main__":
    if len(sys.argv) != 2 or not sys.argv[1].startswith(("http://", "https://")):
        sys.exit("usage: worker.py http://localhost:8410/v1/topics/<topic>/queues/<queue>")
    if CONCURRENCY < 1 or GRACE_SECONDS < 0:
        sys.exit("CONCURRENCY must be a number from 1 on, and GRACE_SECONDS from 0 on")
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    sys.exit(Worker(sys.argv[1].rstrip("/")).run())
