"""Chains whose first steps have many pairs, and their documents."""

from tests.support.oracles.join_queries import Message

SECOND_US = 1_000_000


def chain(random, keys=None, longer=0):
    """Three or four steps, of which only the last is rare. `keys` gives the equalities of a step, and the windows are
    `longer` by some seconds."""
    count, threshold = random.choice((3, 3, 3, 4)), random.choice(("", "", "[v > #]"))
    names = [f"S/{random.choice('mmn')}" for _ in range(count - 1)] + [random.choice(("S/z", "S/z", "S/z", "D//x"))]
    blocks = [f"{name}[id->k{n}][@c->c{n}][v->v{n}]" for n, name in enumerate(names)]
    # A document can match both of two different blocks.
    blocks[1] += random.choice(("", "[@c != '1']"))
    text = blocks[0] + threshold
    for step in range(1, count):
        kinds = ["FOLLOWED BY"] * 6 + ["JOIN"] * 2 + ["NEXT"] + ["NOT FOLLOWED BY"] * (step == count - 1)
        kind, earlier = random.choice(kinds), random.randrange(step)
        key = random.choice([f"k{earlier} = k{step}"] * 5 + [f"c{earlier} = c{step}"])
        key = keys(step) if keys else key
        where = random.choice(("", "", f" WHERE v{step} > v{earlier} + #"))
        lower = random.choice(("", "", "", "0 s TO ", "-3 s TO ")) if kind == "FOLLOWED BY" and step == 1 else ""
        window = longer + random.choice((2, 5, 12) if count == 4 or kind == "JOIN" else (3, 8, 25))
        if not lower and window - longer in (2, 3):
            kind = kind.replace("FOLLOWED", "PRECEDED")
        text += f" {kind}{{{key}{where}, {lower}{window} s}} {blocks[step]}"
    return text


def chain_with_changing_keys(random):
    """Each step compares other values than the step before, and mostly those of the block before."""
    names = random.choice(("kcv", "kck", "kvc", "ckv"))

    def keys(step):
        name, earlier = names[step - 1], random.choice([step - 1] * 5 + [0])
        more = [""] * 4 + [f" AND k{random.randrange(step)} = k{step}"] * (name != "k")
        return f"{name}{earlier} = {name}{step}{random.choice(more)}"

    return chain(random, keys, longer=12)


def message(random, number, lateness):
    name = random.choice("zx") if random.random() < 0.06 else random.choice("mmn")
    ids = "".join(f"<id>{each}</id>" for each in random.choice(("7",) * 8 + ("8", "78")))
    xml = f"<{name} c='{random.choice('123')}'>{ids}<v>{random.randrange(10)}</v></{name}>"
    return Message(f"d{number}", "S", (number * 3 // 4 - random.randint(0, lateness + 1)) * SECOND_US, xml)


SELECTIVE = (
    "L > E + 4#", "L < E - 4#", "L = E + 5#", "L = E", "L > 9#", "E > 9#", "L > E + F + #", "E - F > 4# and L > 0",
    "not(L < E + 4#)", "L = 'x' or E = '9#'", "string-length(L) > string-length(E)", "L mod 50 = E mod 50 + 2#",
    "starts-with(L, E)", "L > E + 5# and L < E + 6#", "L > F + 4# or E = 'x'",
)  # fmt: skip
"""Conditions that only outliers satisfy. `L` is the value of the last block, and `E` and `F` are earlier values."""


def selective_chain(random):
    """A chain whose last step rejects most documents of `message_with_outliers`, by its `WHERE` or its window."""
    last = random.choice((2, 2, 2, 3))
    names = [random.choice("mmn") for _ in range(last)] + [random.choice("zzzm")]
    blocks = [f"S/{name}[id->k{n}][@c->c{n}][v->v{n}]" for n, name in enumerate(names)]
    text = blocks[0] + random.choice(("", "", "[v > 1#]", "[v != '1#']"))
    for step in range(1, last + 1):
        kinds = ["FOLLOWED BY"] * 4 + ["JOIN", "PRECEDED BY"] + ["NEXT"] * (step == last - 2)
        kind, earlier = random.choice(kinds), random.randrange(step)
        key, other = f"k{earlier} = k{step}", f"c{earlier} = c{step}"
        key = random.choice([key] * 8 + [other, f"{key} AND {other}"])
        lower = random.choice(("", "", "0 s TO ", "-3 s TO ", "1 s TO ")) * (kind == "FOLLOWED BY")
        where, window = "", random.choice((9, 14) if step == last - 1 else (2, 9))
        if step == last:
            variables = {"L": f"v{last}", "E": f"v{random.randrange(last)}", "F": f"v{random.randrange(last)}"}
            where = f" WHERE {random.choice(SELECTIVE).translate(str.maketrans(variables))}"
            where, window = random.choice(((where, 30), (where, 30), (where, 8), ("", 1)))
        text += f" {kind}{{{key}{where}, {lower}{window} s}} {blocks[step]}"
    return text + random.choice(("", "", "[v > 2#]"))


def message_with_outliers(random, number, lateness):
    """Frequent documents of all steps. Without an outlier, `z` has larger values than the others, but not by much."""
    name = random.choice("mmmnnz")
    outliers = (random.randrange(-30, 110), random.randrange(90, 110), "x")
    usual = random.randrange(10, 22) + 12 * (name == "z")
    values = [random.choice(outliers) if random.random() < 0.04 else usual] + [75] * (random.random() < 0.01)
    ids = "".join(f"<id>{key}</id>" for key in random.choice(("7",) * 20 + ("8", "78")))
    xml = f"<{name} c='{random.choice('1112')}'>{ids}{''.join(f'<v>{value}</v>' for value in values)}</{name}>"
    return Message(f"d{number}", "S", (number // 2 - random.randint(0, min(lateness, 5))) * SECOND_US, xml)
