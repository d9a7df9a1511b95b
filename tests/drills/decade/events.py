"""What the operators decide or suffer. Each event runs only the command that starts it; the status leads from there."""

import re
from concurrent.futures import Future, ThreadPoolExecutor

from drills.checks import contains, eventually
from drills.decade.routine import Routine
from drills.decade.world import BACKUPS, KEY_COPY, MAIL, OFFSITE, UNLOCK, Operator, World
from drills.host import DIRECTORY, ZONE, Host
from drills.terminal import Output

_BACKGROUND = ThreadPoolExecutor(4)


def _set_up(operator: Operator, command: str) -> Future[Output]:
    """Starts `torrens network found` or `join`, with the answers to its questions."""
    place = f"--name {operator.name} --address {operator.host_name} --dns-address {operator.host.address}"
    answers = f"{place} --backups {BACKUPS} --key-copy {KEY_COPY} {UNLOCK}"
    line = f"torrens network {command} {answers} </dev/null 2>&1 | tee screen"
    operator.host.write("screen", "")
    return _BACKGROUND.submit(operator.host.run, line, check=False)


def _read_screen(operator: Operator, pattern: str, count: int = 1) -> list[str]:
    def read() -> list[str]:
        screen = operator.host.path("screen").read_text()
        found: list[str] = re.findall(pattern, screen)
        assert len(found) >= count, f"expected {pattern} in:\n{screen}"
        return found

    return eventually(read)


def _finish(command: Future[Output]) -> None:
    assert command.result().code == 0, command.result().text


def found(world: World) -> None:
    world.members = [world.new_operator() for _ in range(4)]
    world.delegation = {member.host_name: member.host.address for member in world.members}
    records = "".join(f"@ NS {name}.\n{name}. A {address}\n" for name, address in world.delegation.items())
    zone = f"$ORIGIN {ZONE}.\n$TTL 2\n@ SOA ns0 hostmaster 1 3600 600 432000 2\n{records}"
    meet(world, zone, "--set max-ttl=2s")
    world.ds = world.members[0].run(f"torrens ds {ZONE}")
    world.publish()


def meet(world: World, zone: str, choices: str) -> None:
    """The members found a cluster from this zone file, with these options, and the owner trusts it."""
    inviter, *invitees = world.members
    inviter.host.write("zone", zone)
    share = f"{OFFSITE}/root-share.key"
    options = f"--root-share {OFFSITE}"
    invitations: list[str] = []
    # The first pass ends with the plan's fingerprint, which the second confirms.
    for is_confirmed in (False, True):
        commands = [_set_up(inviter, f"found --zone zone --members 4 --set price=off {choices} {options}")]
        invitations = invitations or _read_screen(inviter, r"(torrens-join:\S+)\n", len(invitees))
        commands += [_set_up(it, f"join {line} {options}") for it, line in zip(invitees, invitations, strict=True)]
        for command in commands:
            _finish(command) if is_confirmed else contains(command.result().text, "Plan fingerprint")
        if not is_confirmed:
            options += f" --fingerprint '{_read_screen(inviter, 'Plan fingerprint: (.*)')[0]}'"
    for member in world.members:
        member.shares[0] = share
    world.owner.run(f"torrens trust add {inviter.contact()} && torrens key generate --out owner.key")


def _change_members(routine: Routine, joins: bool, leaves: bool) -> None:
    world = routine.world
    author, leaver = routine.chance.sample(world.members, 2)
    status = author.status()
    kind = "replace" if joins and leaves else "add" if joins else "remove"
    change = f"{kind}-member {leaver.seat(status)}" if leaves else f"{kind}-member"
    world.note(f"EVENT {change}")
    if joins:
        newcomer = world.new_operator()
        joining = _set_up(newcomer, f"join {author.contact()}")
        change += " " + _read_screen(newcomer, r"add-member (\S+)\n")[0]
    author.run(f"torrens proposal new {change}")
    if leaves:
        world.members.remove(leaver)
    routine.approve_until(lambda now: now["epoch"] > status["epoch"])
    eventually(lambda: contains(author.run("torrens status"), "still trusts former members"))
    world.owner.run(f"torrens trust add {author.contact()}")
    if joins:
        _finish(joining)
        world.members.append(newcomer)
    if leaves:
        eventually(lambda: contains(author.run("torrens status"), "until no delegation leads to them"))
        routine.update_delegation(author)
        eventually(lambda: contains(author.run("torrens status"), "they can be stopped"))
        _switch_off(leaver.host)


def join(routine: Routine) -> None:
    _change_members(routine, joins=True, leaves=False)


def leave(routine: Routine) -> None:
    """Four members must remain, so one of four is replaced."""
    _change_members(routine, joins=len(routine.world.members) == 4, leaves=True)


def _switch_off(host: Host) -> None:
    host.crash()
    host.run("systemctl disable --now torrens-backup.timer && systemctl stop torrens-backup")


def _relocate(routine: Routine, keeps_disk: bool) -> None:
    # Only a member whose status has vouched for its backup can expect a restore.
    routine.settle()
    world = routine.world
    member, witness = routine.chance.sample(world.members, 2)
    world.note(f"EVENT {member.name} {'moves' if keeps_disk else 'loses its host'}")
    old, member.host = member.host, world.new_host(member.name)
    _switch_off(old)
    eventually(lambda: contains(witness.run("torrens status"), "`torrens operator recover` on its machine"))
    if keeps_disk:
        old.run(f"tar -cPf {MAIL}/disk.tar {DIRECTORY} /etc/torrens")
        member.run(f"tar -xPf {MAIL}/disk.tar")
    sources = "" if keeps_disk else f"--key-copy {KEY_COPY} --backup {BACKUPS} {UNLOCK}"
    member.run(f"torrens operator recover --yes --dns-address {member.host.address} {sources}")
    routine.changed()
    routine.settle()


def move(routine: Routine) -> None:
    _relocate(routine, keeps_disk=True)


def lose_host(routine: Routine) -> None:
    _relocate(routine, keeps_disk=False)


# Two departures usually expose every key, so that the zone key, the issuer and the root are replaced too.
ALL = (join, move, lose_host, leave, leave)
