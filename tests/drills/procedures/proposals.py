"""The runbook: a proposal that awaits an operator."""

from drills.checks import contains, eventually
from drills.drill import drill
from drills.host import ZONE
from drills.manual import entry
from drills.site import Site


@drill(entry("ProposalWaiting"))
def proposal_waits(site: Site) -> None:
    site.boot()
    author, member, third, _ = site.members
    proposed = author.run(f"torrens proposal new apex {ZONE} '@ TXT drill' --why 'This is a drill'")
    site.await_alerts("ProposalWaiting")
    site.await_fault("awaits approval", "torrens proposal review")
    eventually(lambda: contains(member.journal(), "awaits your approval"))
    contains(member.follow(entry("ProposalWaiting")).text, 'TXT "drill"', "> This is a drill")
    site.approve(proposed, [third])
    site.verify()
