import sys

from runner import run, table

sys.exit(0 if run.main(table.ROWS) else 1)
