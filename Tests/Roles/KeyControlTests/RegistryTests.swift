import Base
import Campaigns
import Enrollment
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

/// The file of model n is the byte n.
@Suite(.calls, .teardown) struct RegistryTests {
  private let rules: Rules

  init() throws {
    rules = try Rules(["mo-1": .imageOwner, "alice": .officer])
    #expect(publish(1) == nil)
  }

  private func version(_ number: UInt8) -> String { sha256([number]).hex }

  private func record(_ number: UInt8) -> ModelRecord {
    var record = ModelRecord()
    (record.model, record.bytes, record.bits, record.codeSpace) = (version(number), 1, 8, "old")
    (record.classes, record.codewords) = (["a", "b"], [0, 1])
    record.distances = Array(repeating: 0, count: 9)
    record.exchanges = (1..<number).map { .init(model: version($0), forward: 0.01, backward: -0.2) }
    return record
  }

  private func publish(_ number: UInt8, _ change: (inout ModelRecord) -> Void = { _ in })
    -> RPCError?
  {
    var record = record(number)
    change(&record)
    return rules.refusal { try $0.publish(record, by: "alice", at: $1) }
  }

  private func activate(_ number: UInt8, drops: Bool = false) -> RPCError? {
    rules.refusal { try $0.activate(.init(version: version(number), dropsClasses: drops), at: $1) }
  }

  private func rollBack(_ number: UInt8) -> RPCError? {
    rules.refusal { try $0.rollBack(from: version(number), at: $1) }
  }

  private func retire(_ space: String, _ report: ModelReport?, force: Bool = false) -> RPCError? {
    let daemons = [DaemonModels(node: "mo-1", role: "mo", report: report)]
    return rules.refusal {
      try $0.retire(.init(codeSpace: space, isForced: force), daemons: daemons, at: $1)
    }
  }

  @Test func aSuccessorMustFitItsSpace() {
    #expect(publish(2) == nil)
    let flaws: [(inout ModelRecord) -> Void] = [
      { $0.bits = 16 }, { $0.codewords = [0, 2] }, { $0.classes = ["a", "c"] },
      { $0.exchanges.removeFirst() }, { $0.exchanges[0].forward = 0.011 },
      { $0.exchanges[1].backward = 0.011 },
    ]
    for flaw in flaws { #expect(publish(3, flaw)?.reason == .notAdmitted) }
    #expect(publish(3) { ($0.classes, $0.codewords) = (["a", "b", "c"], [0, 1, 2]) } == nil)
    #expect(publish(2) == nil)
    #expect(rules.contents.catalog.models.map(\.generation) == [1, 2, 3])
    #expect(rules.contents.catalog.activated == [version(1)])
  }

  @Test func classesAreNotLostSilently() {
    #expect(publish(2) { ($0.classes, $0.codewords) = (["b"], [1]) } == nil)
    #expect(activate(2)?.reason == .fewerClasses)
    #expect(activate(2, drops: true) == nil)
  }

  @Test func aRepeatedRollbackGoesBackOnce() {
    #expect(
      [publish(2), publish(3), activate(2), activate(3), activate(3)].allSatisfy { $0 == nil })
    #expect(rollBack(2)?.reason == .notCurrent)
    #expect(rollBack(3) == nil)
    #expect(rollBack(3) == nil)
    #expect(rules.contents.catalog.current?.generation == 2)
    #expect(rollBack(2) == nil)
    #expect(rollBack(1)?.reason == .noPreviousModel)
    #expect(activate(9)?.reason == .unknownModel)
  }

  @Test func aSpaceIsRetiredWhenNobodyNeedsIt() {
    #expect(publish(2) { $0.codeSpace = "new" } == nil)
    #expect(publish(3) { $0.codeSpace = "third" }?.reason == .tooManySpaces)
    #expect(retire("old", nil, force: true)?.reason == .spaceIsCurrent)
    #expect(activate(2) == nil)
    let reports: [ModelReport?] = [
      nil, ModelReport(codeSpace: "old", isCounted: true), ModelReport(codeSpace: "new"),
      ModelReport(codeSpace: "new", isCounted: true, imagesWithoutCode: 1),
    ]
    for report in reports { #expect(retire("old", report)?.reason == .spaceInUse) }
    #expect(retire("old", ModelReport(codeSpace: "new", isCounted: true)) == nil)
    #expect(rollBack(2)?.reason == .noPreviousModel)
    #expect(activate(1)?.reason == .spaceRetired)
    #expect(publish(3) { $0.codeSpace = "third" } == nil)
    #expect(retire("third", nil, force: true) == nil)
    #expect(rules.contents.codeSpaces(beside: ["new", "own"]) == ["new", "own", "third", "old"])
  }

  @Test func theAuthorityAloneSignsARecord() throws {
    let reply = try rules.contents.signedRecord(of: version(1), at: rules.now)
    let key = try rules.contents.authority(at: rules.now).certificate.publicKey
    #expect(key.isValid(reply.signature, for: Array("SFMedIR/model-record/1".utf8) + reply.record))
    let kinds = Set(rules.contents.secrets.keys.map(\.name.kind))
    #expect(kinds == [.authority, .threshold, .index, .image, .identity])
  }

  @Test func aRecordOutlivesItsAuthority() throws {
    let old = try rules.contents.signedRecord(of: version(1), at: rules.now)
    try rules.change { try $0.addAuthority(usedFrom: $1, at: $1) }
    rules.now += 30 * TrustPolicy.day
    try rules.change { try $0.maintain(rules.policy, at: $1) }
    let trusted = rules.contents.trustedAuthorities.compactMap { Certificate(der: $0) }
    let new = try rules.contents.signedRecord(of: version(1), at: rules.now)
    #expect(old.verified(by: trusted) == nil && new.verified(by: trusted) == old.record)
  }

  @Test func aRestoredKeyStoreHasTheRecordsAndTakesTheFilesAgain() async throws {
    let fixture = try await Fixture(rules)
    let (alice, owner) = try (fixture.channel(of: "alice"), fixture.channel(of: "mo-1"))
    func send(_ file: UInt8, _ json: [UInt8]) async -> StatusCode? {
      await rpcError {
        let call = try await alice.open(
          ModelRegistryMethods.publishModel, CallOptions(timeout: .seconds(280)))
        try await call.send(PublishModelHeader(record: json))
        try await call.send(bulk: [file])
        try await call.finishSending()
        return try await call.receiveOnly()
      }?.code
    }
    let reply = try await owner.call(
      ModelRegistryMethods.getModelRecord, .init(version: version(1)))
    let json = try #require(reply.verified(by: [try fixture.authority().certificate]))
    let (method, request) = (
      ModelRegistryMethods.activateModel, ActivateModelRequest(version: version(1))
    )
    #expect(await alice.refusal(method, request)?.reason == .modelFileLost)
    #expect(await send(2, json) == .invalidArgument)
    #expect(await send(1, Array(repeating: UInt8(ascii: "["), count: 100_000)) == .invalidArgument)
    #expect(await send(1, json) == nil)
    try await alice.call(method, request)
    #expect(try fixture.audited("ActivateModel OK", "alice", version(1)) >= 1)
    let keys = try await fixture.fetch(.imageOwner, "mo-1")
    #expect(keys.codeSpaces.contains("old"))

    try await owner.call(ModelRegistryMethods.followModels, ModelReport(imagesToRecode: 7))
    let large = ModelReport(version: version(1) + "0")
    #expect(await owner.refusal(ModelRegistryMethods.followModels, large) != nil)
    let daemons = try await alice.call(ModelRegistryMethods.modelStatus).daemons
    #expect(daemons.map(\.report?.imagesToRecode) == [7])
  }
}
