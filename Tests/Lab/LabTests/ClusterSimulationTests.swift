import TestScheduling
import TestSupport
import Testing

/// The whole cluster in simulated time. `make check WHAT=simulation` runs many more seeds.
@Suite(.calls, .serialized) struct ClusterSimulationTests {
  @Test func aRandomRunKeepsAllPromises() async throws {
    try await simulate("random")
  }

  @Test func noPairOfFeaturesBreaksARule() async throws {
    try await simulate("pairs", "--seeds", "2")
  }

  @Test func aSeedGivesTheSameTraceTwice() async throws {
    try await simulate("grant-before-loss", "--twice")
  }

  @Test(arguments: [
    "withdrawal-in-partition", "promotion-at-start", "simultaneous-start", "lagging-standby",
    "missed-join", "waiting-command", "full-key-store", "promotion-in-partition", "restored-share",
    "revoked-login", "revoked-owner", "slow-successor", "transfer", "no-leader", "old-log", "quota",
    "expiry", "drain", "dead-standby", "missing-shadows", "corrupt-shadows", "suspended-repair",
    "unconfirmed-change", "missed-key", "repeated-retirement", "stalled-drain", "false-root",
    "scattered-rot", "check-after-repair", "rot", "lost-stripe", "absent-disks", "new-disk",
    "too-few-slaves", "promotion-by-former-reports",
    "withdrawn-thumbnail", "grant-in-minority", "missed-retirement", "status-after-promotion",
    "isolated-primary", "abandoned-call", "held-retirement", "replaced-primary", "revived-key",
    "key-of-former-primary", "key-after-promotion", "promotion-without-voters", "silent-leader",
    "upgrade", "correction", "erased-person",
  ])
  func aStoryEndsAsExpected(story: String) async throws {
    try await simulate(story)
  }

  /// About half of the timings have shown these faults.
  @Test(arguments: ["return-of-primary", "erasure-during-join"])
  func aRaceEndsAsExpected(story: String) async throws {
    try await simulate(story, "--seeds", "3")
  }

  private func simulate(_ arguments: String...) async throws {
    let program = try #require(productsFolder()) + "/sfmedir-simulator"
    let outcome = try await runProgram(program, arguments)
    let text = String(decoding: outcome.output + outcome.errors, as: UTF8.self)
    #expect(outcome.status == 0, "\(text)")
  }
}
