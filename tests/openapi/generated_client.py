"""Uses a client that was generated from the OpenAPI document: api_client.py ADDRESS."""

import io
import sys

from generated import Client, models
from generated.api.data import add_to_counter, change_list, change_set, delete_key, get_keys
from generated.api.data import get_set, get_value, get_versions, pop_list, put_value
from generated.api.operations import backups, members
from generated.api.operations import cluster, conflicts, convergence, keyspaces, node, predict
from generated.api.operations import repairs, tasks, trace
from generated.types import File

client = Client(sys.argv[1], raise_on_unexpected_status=True)


def call(operation, *path, **more):
    answer = operation.sync_detailed(*path, client=client, **more)
    assert answer.status_code < 300, answer
    return answer.parsed


call(put_value, "db0", "a/b", body=File(io.BytesIO(b"\xff\x00")))
assert call(get_value, "db0", "a/b").payload.read() == b"\xff\x00"
context = call(get_versions, "db0", "a/b").context
call(trace, "db0", "a/b")
call(delete_key, "db0", "a/b", starling_context=context)
assert get_value.sync("db0", "a/b", client=client).status == 404

for _ in range(2):
    added = call(add_to_counter, "db0", "n", body=models.Addition(by=5), idempotency_key="first")
    assert added.to_dict() == {"value": 5}
call(change_set, "db0", "s", body=models.SetChange(add=["x"]))
assert call(get_set, "db0", "s").members == ["x"]
call(change_list, "db0", "q", body=models.ListChange(push_back=["x", "y"]))
assert call(pop_list, "db0", "q", body=models.ListPop.from_dict({"end": "front"})).elements == ["x"]
call(get_keys, "db0")

for operation in (
    backups, cluster, conflicts, convergence, keyspaces, members, node, predict, repairs, tasks
):
    assert call(operation) is not None, operation
print("a generated client works")
