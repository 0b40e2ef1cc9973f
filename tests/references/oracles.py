"""Answers with dp-accounting or OpenDP: ``oracles.py FUNCTION``, with a JSON list of calls on standard input."""

import json
import sys


def epsilons(rate, noise, steps, delta):
    import dp_accounting  # noqa: PLC0415 - each library takes seconds to import

    event = dp_accounting.GaussianDpEvent(noise)
    event = event if rate == 1 else dp_accounting.PoissonSampledDpEvent(rate, event)
    renyi = dp_accounting.rdp.RdpAccountant(list(range(2, 257))).compose(event, steps)
    # Its privacy loss distributions are nearly tight, but only fit into memory for usual budgets.
    is_usual = renyi.get_epsilon(delta) < 20 and delta >= 1e-8
    tight = dp_accounting.pld.PLDAccountant().compose(event, steps).get_epsilon(delta) if is_usual else None
    return {"rdp": renyi.rdp.tolist(), "epsilon": float(renyi.get_epsilon(delta)), "tight": tight}


def noise(sigma, count):
    import opendp.prelude as dp  # noqa: PLC0415 - each library takes seconds to import

    dp.enable_features("contrib")
    space = dp.vector_domain(dp.atom_domain(T="i64")), dp.l2_distance(T="i64")
    return dp.m.make_gaussian(*space, scale=float(sigma))([0] * count)


if __name__ == "__main__":
    function = {"epsilons": epsilons, "noise": noise}[sys.argv[1]]
    json.dump([function(*arguments) for arguments in json.load(sys.stdin)], sys.stdout)
