"""The sections for Tables 11 and 12, from the figures of `paper.retrieval`."""

import statistics

from cluster.lab.eval.paper.page import Row, Section, Table, grade

SET_SIZES = (100, 500, 1000)
LOADS = (10, 50, 100)
LARGEST_SET = f"set_{SET_SIZES[-1]}"
NAMES = {
    "texture": "colour and texture",
    "hashing": "deep hashing",
    "by_code": "SFMedIR, by code",
    "default": "SFMedIR, default",
}
PEERS = ("texture", "hashing")
PAPER_MS = {
    "texture": (120.54, 280.12, 450.76),
    "hashing": (95.22, 220.87, 390.22),
    "by_code": (60.58, 140.09, 250.66),
}
PAPER_PER_SECOND = {
    "texture": (9.2, 45.3, 89.8),
    "hashing": (9.8, 47.0, 92.1),
    "by_code": (11.5, 53.2, 105.6),
}
# Figures that differ by less than this factor count as equal.
MARGIN = 1.05
# The paper claims up to this share less time than each peer.
CLAIMED_SAVING = {"texture": 0.5, "hashing": 0.35}
# It claims at least this factor over the throughput of deep hashing.
CLAIMED_THROUGHPUT = 1.15


def sections(result):
    systems = result["systems"]
    sets = {f"set_{size}": f"{size:,} queries" for size in SET_SIZES}
    loads = {f"load_{rate}": f"{rate} offered" for rate in LOADS}
    latency = Section(
        "Table 11: latency",
        "SFMedIR needs up to 50 % less time than retrieval by colour and texture, and 35 % less "
        "than deep hashing.",
        latency_verdict(systems),
        [
            _method(result),
            _beside_paper(
                result, "Milliseconds for a whole set of queries", sets, "total_ms", PAPER_MS
            ),
            "The paper states neither the number of results nor whether its times are for a "
            "query or a set. Compare the order of the systems, not the milliseconds.",
            *_single_queries(result),
            *_costs(result),
        ],
    )
    throughput = Section(
        "Table 12: throughput",
        "SFMedIR answers more queries a second than both other systems, 15 to 20 % more than "
        "deep hashing.",
        throughput_verdict(systems),
        [
            _beside_paper(result, "Answers a second", loads, "per_second", PAPER_PER_SECOND),
            "The paper's figures for SFMedIR are above the offered load. No system can answer "
            "more queries than it receives, so only saturation shows its capacity.",
            *_under_load(result, loads),
            single_server_summary(systems),
        ],
    )
    return [latency, throughput]


def latency_verdict(systems):
    own = systems["by_code"]
    wins = []
    for peer, saving in CLAIMED_SAVING.items():
        sets = [(own[f"set_{size}"], systems[peer][f"set_{size}"]) for size in SET_SIZES]
        wins += [_is_below(*pair, "total_ms") for pair in sets]
        wins.append(any(_is_below(*pair, "total_ms", 1 / (1 - saving)) for pair in sets))
    claimed = " and ".join(f"{PAPER_MS['by_code'][-1] / PAPER_MS[peer][-1]:.2f}" for peer in PEERS)
    texture, hashing = (
        _median(own[LARGEST_SET], "total_ms") / _median(systems[peer][LARGEST_SET], "total_ms")
        for peer in PEERS
    )
    return (
        f"{grade(wins)}: for {SET_SIZES[-1]:,} queries the cluster's search by code takes "
        f"{_number(texture)} times as long as colour and texture, and {_number(hashing)} times as "
        f"long as deep hashing on one server (the paper: {claimed})."
    )


def throughput_verdict(systems):
    jobs = [*(f"load_{rate}" for rate in LOADS), "saturation"]
    wins = {
        (job, peer): _is_below(systems[peer][job], systems["by_code"][job], "per_second")
        for job in jobs
        for peer in PEERS
    }
    high, most = (
        [_number(_median(systems[name][job], "per_second")) for name in ("by_code", *PEERS)]
        for job in jobs[-2:]
    )
    # A peer that keeps up cannot be beaten at that load, so saturation decides.
    decisive = [won for (job, _), won in wins.items() if won or job == "saturation"]
    hashing, own = (systems[name]["saturation"] for name in ("hashing", "by_code"))
    decisive.append(_is_below(hashing, own, "per_second", CLAIMED_THROUGHPUT))
    ratio = _median(own, "per_second") / _median(hashing, "per_second")
    return (
        f"{grade(decisive)}: of {LOADS[-1]} queries a second the cluster's search by code "
        f"answers {high[0]}, colour and texture {high[1]} and deep hashing {high[2]}; at "
        f"saturation they answer {most[0]}, {most[1]} and {most[2]}, so the cluster has "
        f"{ratio:.2f} times the rate of deep hashing (the paper: at least {CLAIMED_THROUGHPUT})."
    )


def single_server_summary(systems):
    jobs = {
        "with pictures": (LARGEST_SET, "p50_ms"),
        "without pictures": ("without_files", "p50_ms"),
        f"at {LOADS[-1]} offered queries a second": (f"load_{LOADS[-1]}", "p50_ms"),
        "at saturation": ("saturation", "ms_per_answer"),
    }
    own = systems["by_code"]
    sentences = [
        "**Where one server is faster** than the cluster's search by code. The factors compare the "
        "median time of a query, and at saturation the rate."
    ]
    for peer in PEERS:
        gains = [
            f"{_median(own[job], key) / _median(systems[peer][job], key):.1f} times {label}"
            for label, (job, key) in jobs.items()
            if _is_below(systems[peer][job], own[job], key)
        ]
        sentences.append(f"{NAMES[peer].capitalize()}: {', '.join(gains) or 'nowhere'}.")
    return " ".join([*sentences, "Neither peer encrypts, audits or survives a lost disk."])


def _is_below(rounds, others, key, factor=MARGIN):
    """Whether a figure is lower by this factor in every round."""
    return all(factor * one[key] < other[key] for one, other in zip(rounds, others))


def _median(rounds, key):
    return statistics.median(figures[key] for figures in rounds)


def _number(value):
    return f"{value:,.{0 if value >= 99.95 else 1 if value >= 3 else 2}f}"


def _spread(rounds, key):
    values = [figures[key] for figures in rounds]
    median, least, most = map(_number, (_median(rounds, key), min(values), max(values)))
    return median if least == most else f"{median} ({least}–{most})"


def _method(result):
    runtimes = " and ".join(f"{name} ({ms:.2f} ms)" for name, ms in result["runtime_ms"].items())
    return (
        f"Each system stores the {result['stored']:,} training pictures of tumour MRI (group "
        f"split, {result['mean_bytes'] / 1000:.1f} kB on average, in the page cache). A query "
        f"reads a test picture's file and returns the files of the {result['results']} nearest "
        "pictures; every returned byte is checked. The queries of a set run one after another, "
        "and the smaller sets are the beginning of the largest. "
        f"The systems alternate in {result['rounds']} rounds; cells show the median and the "
        "range.\n\n"
        "- **Colour and texture**: grey histograms of nine blocks and co-occurrence statistics "
        "(OpenCV), and an exact scan (FAISS).\n"
        f"- **Deep hashing**: the cluster's network (`{result['model']}`, {result['bits']} bits) "
        f"in the faster of {runtimes}, and an exact scan (FAISS). It finds the same Hamming "
        f"distances as the cluster for {100 * result['agreement']:.1f} % of the queries. Both "
        "peers run in the caller's process, with one thread for a query.\n"
        f"- **SFMedIR**: two masters, a witness and {result['slaves']} slaves, with TLS and audit. "
        "All daemons and the client share this machine's cores. *By code* is the paper's search, "
        "and the verdicts use it. The *default* search compares descriptors."
    )


def _table_of_systems(result, caption, header, cells):
    rows = [
        Row([label, *cells(name, result["systems"][name])], result["source"])
        for name, label in NAMES.items()
    ]
    return Table(caption, ["system", *header], rows)


def _beside_paper(result, caption, jobs, key, paper):
    def cells(name, system):
        for job, published in zip(jobs, paper.get(name, ["-"] * len(jobs))):
            yield from (_spread(system[job], key), str(published))

    header = [text for label in jobs.values() for text in (label, "paper")]
    return _table_of_systems(result, caption, header, cells)


def _single_queries(result):
    def cells(_, system):
        yield _spread(system[LARGEST_SET], "p50_ms")
        yield _spread(system[LARGEST_SET], "p95_ms")
        yield _spread(system["without_files"], "p50_ms")
        yield _number(system[LARGEST_SET][0]["p50_ms"])
        yield f"{system['precision']:.3f}"
        yield f"{system['different_results']:,}"

    header = ["median", "95 %", "without pictures", "round 1", "precision", "different results"]
    return [
        _table_of_systems(result, "Milliseconds for one query; its results", header, cells),
        "The cluster runs without a cache. "
        "Without pictures, the cluster still fetches and decrypts the records. Precision is the "
        "share of results in the query's class. Equal codes give equal results, so a search by "
        "code returns few different pictures, and its precision depends on the order of ties.",
    ]


def _costs(result):
    rounds = result["costs"]
    parts = {
        "daemons_ms": ("all daemons", "their processor time in /proc"),
        "network_ms": ("of this, network", "inside `send` and `recv`, on loopback"),
        "tls_ms": ("of this, TLS", "inside OpenSSL's read and write, without the network"),
        "decryption_ms": ("of this, decryption", "`sfmedir-lab bench cipher` at the results' size"),
        "client_ms": ("in addition, the client", "Python, with its own network and TLS"),
    }
    total = _median(rounds, "daemons_ms")
    rows = [
        Row(
            [label, _spread(rounds, key), f"{100 * _median(rounds, key) / total:.0f} %", method],
            result["source"],
        )
        for key, (label, method) in parts.items()
    ]
    header = ["part", "milliseconds", "share", "measured as"]
    return [
        Table("Processor time of one query by code", header, rows),
        "The rest includes the query's code, the search, shadows, the audit, "
        "polling and thread switches. The times of network and TLS include reading the clock. "
        f"The daemons send {_median(rounds, 'sent_bytes') / 1000:.0f} kB for "
        f"{_median(rounds, 'picture_bytes') / 1000:.0f} kB of pictures. A real network also has "
        f"a delay: if each daemon holds its output back for {rounds[0]['delay_ms']} ms, a query "
        f"takes {_spread(rounds, 'delayed_p50_ms')} ms instead of {_spread(rounds, 'p50_ms')} ms.",
    ]


def _under_load(result, loads):
    def cells(_, system):
        yield from (_spread(system[job], "p50_ms") for job in loads)
        yield _spread(system[f"load_{LOADS[-1]}"], "p95_ms")
        yield _spread(system["saturation"], "per_second")

    header = [*loads.values(), f"95 % at {LOADS[-1]}", "answers a second at saturation"]
    return [
        _table_of_systems(result, "Median milliseconds for a query under load", header, cells),
        f"Each load lasts {result['load_seconds']} s in each round, and saturation at least "
        f"{result['saturation_seconds']} s. The default search has only one round. "
        "Queries arrive at random times, the same for all systems, even if earlier ones are "
        "unanswered. Latency counts from the scheduled time. At saturation a peer has a process "
        f"on each core, and the cluster has {result['open_calls']} open queries. No system "
        "combines queries in batches. The cluster's client is one Python thread on the same cores "
        "as the daemons. It takes processor time from them, and it can limit the rate.",
    ]
