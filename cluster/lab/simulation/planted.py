"""Faults between roles that the simulator must find. Each replaces a text in the product.

In a replacement, PLANTED is true if the environment variable SFMEDIR_PLANTED names that fault. So
one build has all of them.
"""

FAULTS = {
    "an acknowledgement before the journal": [
        ("RestoreGuard", "if command.awaitsJournal {", "if command.awaitsJournal, !PLANTED {"),
    ],
    "a key is used before the root has it": [
        ("SlaveJournal", "try await provideRoot()", "if !PLANTED { try await provideRoot() }"),
        ("RootSender", "if sender.holders.isEmpty ||", "if PLANTED || sender.holders.isEmpty ||"),
    ],
    "a rewrite deletes before its commit": [
        (
            "UploadPipeline",
            "if begun.existed { return nil }",
            """if begun.existed { return nil }
            for old in draft.replaces where PLANTED {
              let replaced = try RecordRules.objectID(old.id)
              for place in try await state.object(replaced)?.placements ?? [] {
                _ = try? await slaves.channel(to: place.slave).unary(
                  SlaveCloudMethods.deleteShadows, ShadowNames(names: [place.name]),
                  CallOptions(timeout: .seconds(1)))
              }
            }""",
        ),
    ],
    "a cache outlives a grant": [
        (
            "ChangeStream",
            "$0.grants == access.digest ?",
            "$0.grants == access.digest || PLANTED && request.idsOnly ?",
        ),
    ],
    "a cache outlives a removal": [
        ("ChangeFeed", "|| !message.changes.isEmpty", "|| !message.changes.isEmpty && !PLANTED"),
    ],
    "an answer before the flush of a segment": [
        (
            "SegmentWriter",
            "{ try active!.file.synchronizeData() }",
            "{ if !PLANTED { try active!.file.synchronizeData() } }",
        ),
    ],
    "one copy of a block counts as enough": [
        (
            "BlockSender",
            "if isEnough(stored, of: all) {",
            "if isEnough(stored, of: all) || PLANTED && !stored.isEmpty {",
        ),
        ("BlockSender", "let asked =", "let asked = PLANTED ? Array(reachable.prefix(1)) :"),
    ],
    "a key is retired while records need it": [
        (
            "Keys",
            "for key in keys {\n      guard key.state == .closed",
            "for key in keys where !PLANTED {\n      guard key.state == .closed",
        ),
    ],
    "the status overlooks a dead daemon": [
        ("ClusterReport", "$0.works || !$0.isUsed", "$0.works || !$0.isUsed || PLANTED"),
    ],
    "a move commits a shadow that it has not written": [
        ("ShadowMover", "try await ShadowWriter(", "try await PLANTED ? () : ShadowWriter("),
    ],
    "a slave confirms a purge without doing it": [
        (
            "SlaveService+Purge",
            'try await purge(maintenance, in: "")',
            'try await (PLANTED ? [] : purge(maintenance, in: ""))',
        ),
    ],
    "only new keys bring the root to the slaves": [
        ("RootSender", "roots.isBehind", "PLANTED ? roots.latest == nil : roots.isBehind"),
        ("RootSender", "let seen =", "if PLANTED { return true }; let seen ="),
    ],
}

# The scenario `pairs` must find these. A release has had each of them.
PAIR_FAULTS = {
    "a report goes to a stranger": [
        (
            "StudyAttachment",
            "event == .otherPerson ? .staysWithPerson",
            "event == .otherPerson && !PLANTED ? .staysWithPerson",
        ),
    ],
    "a block ends with a correction": [
        (
            "SeriesDecisions",
            "if rows.isEmpty { return [] }",
            "if rows.isEmpty || PLANTED { return [] }",
        ),
    ],
    "a block is lost in a move": [
        (
            "SiteAttachments",
            "try await readDecisions(filesOfSets: filesOfSets)",
            "if !PLANTED { try await readDecisions(filesOfSets: filesOfSets) }",
        ),
    ],
    "a hold keeps no report": [
        (
            "HeldReports",
            "if leaving.isEmpty { return }",
            "if leaving.isEmpty || PLANTED { return }",
        ),
    ],
    "a list loses a corrected case": [
        ("ListCarrier", "if former.isEmpty { return }", "if former.isEmpty || PLANTED { return }"),
    ],
}
