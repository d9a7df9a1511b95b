#!/bin/sh
# Compiles the unit tests of the two largest crates without optimization, which would take longer than it saves.
# A cargo profile cannot tell a library from its copy with the tests.
case " $* " in
*" --crate-name torrens_registry "*" --test "* | *" --crate-name torrens_machine "*" --test "*) exec "$@" -C opt-level=0 ;;
*) exec "$@" ;;
esac
