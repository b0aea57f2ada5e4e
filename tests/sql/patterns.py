"""Seeded regular expressions over so few letters that most of them match a text in several ways."""

import random

LEAVES = ["a", "a", "b", "b", "€", ".", ".", "[ab]", "[^a]", r"\w"]
ANCHORS = ["^", "$", r"\y", r"\m", r"\M"]
QUANTIFIERS = ["*", "*", "+", "+", "?", "?", "{2}", "{0}", "{1,1}", "{0,2}", "{1,3}", "{2,}"]


def make_text(rng: random.Random) -> str:
    return "".join(rng.choices("aaaabbb€", k=rng.randrange(10)))


def make_pattern(rng: random.Random, depth: int = 2) -> str:
    branches = rng.choice([1, 1, 1, 2])
    return "|".join(make_sequence(rng, depth) for _ in range(branches))


def make_sequence(rng: random.Random, depth: int) -> str:
    return "".join(make_piece(rng, depth) for _ in range(rng.randint(1, depth + 2)))


def make_piece(rng: random.Random, depth: int) -> str:
    if rng.random() < 0.04:
        return rng.choice(ANCHORS)
    if rng.random() < 0.04:
        # The mesh refuses a quantifier on a look-around alone, so a letter stands beside it.
        look_around = f"(?{rng.choice(['=', '!', '<=', '<!'])}{rng.choice([*LEAVES, '(a)', 'ab'])})"
        return "".join(rng.sample([look_around, rng.choice(LEAVES)], 2))
    atom = rng.choice(LEAVES)
    if depth > 0 and rng.random() < 0.45:
        atom = f"({rng.choice(['', '', '?:'])}{make_pattern(rng, depth - 1)})"
    if rng.random() < 0.4:
        return atom
    return atom + rng.choice(QUANTIFIERS) + rng.choice(["", "", "?"])
