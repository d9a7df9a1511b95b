"""A client of the validating resolver, and an owner who keeps editing."""

import threading
from collections.abc import Callable, Sequence

from drills.adoption.servers import Provider
from drills.checks import equal, eventually
from drills.decade.world import World
from drills.host import ZONE

ADDRESS = "192.0.2.80"


class Loop:
    """Repeats an action in the background, except while somebody holds `pause`."""

    def __init__(self, action: Callable[[int], None], interval: float) -> None:
        self.count = 0
        self.pause = threading.Lock()
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._run, args=(action, interval), daemon=True)
        self._has_failed = False
        self._thread.start()

    def _run(self, action: Callable[[int], None], interval: float) -> None:
        try:
            while not self._ended.wait(interval):
                with self.pause:
                    action(self.count)
                self.count += 1
        except Exception:
            self._has_failed = True
            raise

    def check(self) -> None:
        assert not self._has_failed, "a lookup or an edit has failed; see above"

    def stop(self) -> None:
        self._ended.set()
        self._thread.join()
        self.check()


def lookups(world: World, is_signed: bool) -> Loop:
    """New names bypass the cache, so that fresh answers meet cached NS, DS and DNSKEY records."""

    def look_up(count: int) -> None:
        name, status, records = [
            ("www", "NOERROR", [ADDRESS]),
            (f"n{count}.any", "NOERROR", [ADDRESS]),
            (f"absent{count}", "NXDOMAIN", []),
        ][count % 3]
        answer = world.resolver.query(f"{name}.{ZONE}", "A", timeout=10)
        equal((answer.status, answer.records), (status, records), name)
        assert answer.validated or not is_signed, f"{name} is insecure"

    return Loop(look_up, 0.2)


def edits(world: World, providers: Sequence[Provider]) -> Loop:
    """Each edit must reach the resolver."""

    def edit(count: int) -> None:
        world.owner.run(f"torrens title set alice.{ZONE} --key owner.key 'edit 1 TXT {count}'")

        def check() -> None:
            for provider in providers:
                provider.copy()
            equal(world.resolver.query(f"edit.alice.{ZONE}", "TXT").records, [f'"{count}"'], "the owner's record")

        eventually(check, 30)

    world.owner.run(f"torrens title register alice.{ZONE} --key owner.key")
    return Loop(edit, 3)
