"""What claims can be tested on."""

from minrl.analysis.measures.endpoints import ENDPOINTS
from minrl.analysis.measures.pair_endpoints import PAIR_ENDPOINTS
from tools.documented.texts import format_table


def format_reference() -> str:
    endpoints = {**ENDPOINTS, **PAIR_ENDPOINTS}
    return format_table(
        ("Endpoint", "Measures", "Unit"),
        [(f"`{name}`", endpoint.words, endpoint.unit) for name, endpoint in endpoints.items()],
    )
