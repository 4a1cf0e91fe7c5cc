#!/usr/bin/env python3
"""A scheduling policy for GO-Docker: shortest job first. Copy it and change `decide`.

See docs/src/admin/scheduler-plugins.md. Standard output is for answers only: print everything else
with file=sys.stderr.
"""

import json
import math
import sys

# What the scheduler has sent. Each maps an id to a record.
classes, attempts, nodes, shares = {}, {}, {}, {}


def decide(now_ms):
    return {"order": shortest_first()}


def shortest_first():
    """The ids of the pending classes, by time limit and then by age."""

    def key(class_id):
        pending = classes[class_id]
        return pending["time_limit_ms"] or math.inf, pending["first_job"]

    return sorted(classes, key=key)


def first_fit(order):
    """Places the first job of each class on the first nodes that have room."""
    free = {node_id: dict(node["free"]) for node_id, node in nodes.items()}
    placements = []
    for class_id in order:
        pending = classes[class_id]
        needed = pending["resources"]
        for _ in range(pending["first_job_tasks"]):
            with_room = [n for n in free if all(free[n][r] >= needed[r] for r in needed)]
            chosen = with_room[: pending["nodes"]]
            if len(chosen) < pending["nodes"]:
                break
            for node_id in chosen:
                for resource, amount in needed.items():
                    free[node_id][resource] -= amount
            placements.append({"class": class_id, "nodes": chosen})
    return placements


def main():
    tables = {"classes": classes, "attempts": attempts, "nodes": nodes, "shares": shares}
    for line in sys.stdin:
        request = json.loads(line)
        for name, table in tables.items():
            for record_id, record in request[name].items():
                if record is None:
                    del table[record_id]
                else:
                    table[record_id] = record
        print(json.dumps({"id": request["id"], **decide(request["now_ms"])}), flush=True)


if __name__ == "__main__":
    main()
