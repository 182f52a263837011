import Messages
import RPC
import Testing

@testable import ClusterClient
@testable import CommandLineTool
@testable import Terminal

/// Programs read these keys. Keys may be added, but never renamed (docs/command-line.md).
@Suite struct OutputKeysTests {
  private func tags() -> ImageTags {
    ImageTags(
      fileName: "a.dcm", format: "dicom", width: 512, height: 256, frames: 3, fileBytes: 7,
      fileDigest: [0xAB], labels: [Label(key: "study", value: "x")])
  }

  private let tagKeys = [
    "file_name", "format", "width", "height", "frames", "file_bytes", "file_sha256", "modality",
    "plane", "patient", "labels",
  ]

  @Test func queryResultsHaveStableKeys() {
    var result = QueryResult(
      rank: 1, distance: 2, imageID: [UInt8](repeating: 1, count: 16), tags: tags(),
      likeness: .veryAlike, similarity: 87)
    var answer = QueryAnswer(result: result, byCode: false)
    let common = ["type", "rank", "image_id", "owner", "frame"]
    #expect(answer.line.keys == common + ["likeness", "similarity"] + tagKeys)
    #expect(answer.line.string("likeness") == "very alike")
    answer.path = "out/x"
    #expect(answer.line.string("path") == "out/x")
    #expect(answer.safeName == "01-s087-01010101-a.dcm")
    #expect(
      QueryAnswer.table([answer]).lines()[1]
        == "   1  very alike  01010101010101010101010101010101  dicom     a.dcm   out/x"
        + "       study=x"
    )
    let byCode = QueryAnswer(result: result, byCode: true)
    #expect(byCode.line.keys == common + ["distance"] + tagKeys)
    #expect(byCode.safeName == "01-d002-01010101-a.dcm" && byCode.comparison == "distance 2")
    result.imageStatus = StatusCode.unavailable.rawValue
    result.problem = "2 of 3 shadows"
    let missing = QueryAnswer(result: result, byCode: false)
    #expect(missing.failure?.status == .unavailable)
    #expect(missing.line.string("code") == "UNAVAILABLE")
  }

  @Test func uploadedFilesHaveStableKeys() {
    let item = UploadItem(path: "a.png", sizeBytes: 3)
    func keys(_ result: UploadOutcome.Result) -> [String] {
      UploadReport.line(of: UploadOutcome(item: item, result: result)).keys
    }
    let common = ["type", "path", "status", "bytes"]
    #expect(
      keys(.stored(StoreImageReply())) == common + [
        "image_id", "sealed_bytes", "shadow_bytes", "remarks",
      ])
    #expect(keys(.alreadyStored(imageID: [1])) == common + ["image_id"])
    #expect(keys(.duplicate(of: "b")) == common + ["duplicate_of"])
    #expect(keys(.notTried) == common)
    let failure = CommandFailure(
      RPCError(.undecodableImage, "no picture"), during: "storing")
    #expect(failure.isUndecodableImage)
    #expect(keys(.failed(failure)) == common + ["error", "advice", "code", "reason"])
  }

  @Test func uploadHelpListsAllKeys() throws {
    let help = UploadCommand.helpMessage(columns: 100)
    let summary = try #require(help.firstRange(of: #"{"type":"summary"}"#))
    func words(_ text: Substring) -> Set<String> {
      Set(text.split { !$0.isLetter && $0 != "_" }.map(String.init))
    }
    let (ofFiles, ofSummary) = (
      words(help[..<summary.lowerBound]), words(help[summary.upperBound...])
    )
    let item = UploadItem(path: "a.png", sizeBytes: 3)
    let results: [UploadOutcome.Result] = [
      .stored(StoreImageReply()), .duplicate(of: "b"), .notAnImage("text"),
      .failed(CommandFailure(.badInput, "no picture")),
    ]
    for result in results {
      let keys = UploadReport.line(of: UploadOutcome(item: item, result: result)).keys
      #expect(ofFiles.isSuperset(of: keys), "\(keys)")
    }
    let keys = UploadReport(outcomes: [], unreadable: [], seconds: 1).summaryLine.keys
    #expect(ofSummary.isSuperset(of: keys.filter { $0 != "type" }), "\(keys)")
  }

  @Test func listedImagesHaveStableKeys() {
    var image = OwnImage(tags: tags())
    #expect(
      ListCommand.line(of: image).keys
        == ["type", "image_id", "owner"] + tagKeys + [
          "sealed_bytes", "stored_at_milliseconds", "collection", "withheld",
          "removed_at_milliseconds",
        ])
    image.problem = "wrong key"
    #expect(ListCommand.line(of: image).string("error") == "wrong key")
  }

  @Test func clusterStatusHasStableKeys() {
    var daemon = ClusterReport.Daemon(role: .imageOwner, address: "h:1")
    daemon.status = NodeStatusReply()
    #expect(
      ClusterReport.line(of: daemon).keys == [
        "type", "role", "address", "state", "node", "version", "master", "model_version",
        "code_space", "encoder", "encoder_version", "images_to_embed", "image_key_version",
        "index_key_version", "certificate_expires_milliseconds", "problem",
      ])
    var user = ClusterReport.Daemon(role: .imageUser, address: "h:1")
    user.status = NodeStatusReply()
    #expect(
      Set(ClusterReport.line(of: user).keys).subtracting(ClusterReport.line(of: daemon).keys) == [
        "indexed_images", "stored_images", "index_complete_milliseconds", "index_problem",
      ])
    var slave = SlaveHealth(reachable: true)
    #expect(
      ClusterReport.line(of: slave).keys == [
        "type", "node", "address", "reachable", "shadows", "stored_bytes", "free_bytes",
        "read_only", "corrupt_shadows", "last_seen_milliseconds", "message", "state", "condition",
        "replacement", "given_up", "host", "rack", "zone", "reserve_bytes", "bad_shadows",
        "placed_shadows", "garbage_shadows", "distrusted", "last_audit_milliseconds",
        "unknown_shadows", "last_full_scrub_milliseconds", "scrubbed_bytes",
        "scrub_findings", "version",
      ])
    (slave.freeBytes, slave.reserveBytes) = (11, 10)
    #expect(ClusterReport.state(of: slave) == "ok")
    slave.freeBytes = 10
    #expect(ClusterReport.state(of: slave) == "full")
    slave.badShadows = 1
    #expect(ClusterReport.state(of: slave) == "bad shadows")
    slave.distrusted = true
    #expect(ClusterReport.state(of: slave) == "distrusted")
    slave.readOnly = true
    #expect(ClusterReport.state(of: slave) == "read-only")
    slave.condition = .draining
    #expect(ClusterReport.state(of: slave) == "drained")
    slave.placedShadows = 1
    #expect(ClusterReport.state(of: slave) == "draining")
    slave.reachable = false
    #expect(ClusterReport.state(of: slave) == "unreachable")
    slave.givenUp = true
    #expect(ClusterReport.state(of: slave) == "given up")
    slave.condition = .lost
    #expect(ClusterReport.state(of: slave) == "lost")
  }

  /// Without a terminal, texts have any length.
  @Test func statusShowsTheWholeReasonWhyASlaveIsUnreachable() {
    let reason = "cannot connect to slave-1.radiology.example:7431: Connection refused (errno 111)"
    let lines = ClusterReport.slaveTable([SlaveHealth(node: "scs-1", message: reason)]).lines()
    #expect(lines[1].hasSuffix(reason))
  }

  @Test func repairStatusHasStableKeys() {
    var repair = RepairStatus()
    #expect(
      ClusterReport.line(of: repair).keys == [
        "pending_images", "pending_shadows", "pending_bytes", "balancing_shadows",
        "waiting_shadows", "done_shadows", "done_bytes", "failed_attempts", "bytes_per_second",
        "seconds_left", "fewest_losses_survived", "lost_images", "rebuilt_shadows",
        "copied_shadows", "made_bytes", "passes", "off", "last_problem",
      ])
    (repair.doneShadows, repair.pendingShadows) = (12, 68)
    (repair.bytesPerSecond, repair.secondsLeft, repair.waitingShadows) = (4 << 20, 125, 3)
    #expect(
      RepairProgress.text(of: repair)
        == "12 of 80 shadows, 15%, 4.0 MiB/s, about 2 min 05 s left, 3 wait for a slave")
    (repair.doneShadows, repair.pendingShadows) = (0, 0)
    #expect(RepairProgress.text(of: repair) == "3 shadows wait for a slave")
  }

  @Test func clustersAreHealthyIfAllPartsAre() {
    var report = ClusterReport(cluster: "c", operatorExpiresMilliseconds: 1)
    report.daemons = [.init(role: .master, address: "h:1")]
    #expect(!report.isHealthy)
    report.state = ClusterStatusReply(slaves: [SlaveHealth(reachable: true, freeBytes: 1)])
    #expect(report.isHealthy)
    report.state?.slaves[0].reachable = false
    #expect(!report.isHealthy)
    report.state?.slaves[0].reachable = true
    // An operator's decision is not a fault, unless shadows are missing because of it.
    report.state?.slaves[0].condition = .draining
    #expect(report.isHealthy)
    report.state?.slaves[0].condition = .lost
    #expect(report.isHealthy)
    report.state?.slaves[0].placedShadows = 1
    #expect(!report.isHealthy)
    report.state?.slaves[0].placedShadows = 0
    report.state?.repair = RepairStatus(lostImages: 1)
    #expect(!report.isHealthy)
    report.state?.repair = nil
    report.daemons[0].problem = "x"
    #expect(!report.isHealthy)
  }

  @Test func quotasForUnknownOwnersCauseARemark() {
    var usage = OwnerUsage()
    #expect(QuotaSetCommand.remark(on: "mo1", nil)?.hasPrefix("mo1 stores no images") == true)
    // Its own quota makes even a misspelled name known to the masters.
    #expect(QuotaSetCommand.remark(on: "mo1", usage) != nil)
    usage.images = 1
    #expect(QuotaSetCommand.remark(on: "mo1", usage) == nil)
  }

  @Test func methodsAndTypesHaveStableKeys() throws {
    var method = MethodDescription(service: "s", name: "M", serverStreams: true, roles: ["mcs"])
    #expect(
      SchemaText.json(of: method).keys == [
        "type", "method", "request", "reply", "client_streams", "server_streams", "idempotency",
        "roles", "open",
      ])
    #expect(method.shape == "server streaming")
    #expect(method.repeating == "must not be repeated")
    method.idempotency = .noSideEffects
    #expect(method.repeating == "changes nothing")
    #expect(SchemaText.json(of: method).string("idempotency") == "no_side_effects")
    #expect(SchemaText.line(of: method) == "rpc s/M() returns (stream );")
    let schema = try CodecTests.exotic()
    let message = try #require(schema.messages["self"])
    #expect(
      SchemaText.json(of: message).line
        == #"{"type":"message","name":"self","fields":[{"name":"one","json_name":"one","number":1,"#
        + #""repeated":false,"field_type":"self"},{"name":"many","json_name":"many","number":2,"#
        + #""repeated":true,"field_type":"self"}]}"#)
    #expect(
      SchemaText.lines(of: message)
        == ["message self {", "  self one = 1;", "  repeated self many = 2;", "}"])
    let reply = try #require(
      Schema(CompiledTypes.describe(["sfmedir.v1.QueryReply"])).messages["sfmedir.v1.QueryReply"])
    #expect(
      SchemaText.lines(of: reply) == [
        "message sfmedir.v1.QueryReply {", "  oneof content {",
        "    sfmedir.v1.QuerySummary summary = 1;", "    sfmedir.v1.QueryResult result = 2;",
        "  }", "}",
      ])
    #expect(SchemaText.json(of: reply).line.contains(#""oneof":"content""#))
    let enumeration = try #require(schema.enumerations["e"])
    #expect(
      SchemaText.json(of: enumeration).line
        == #"{"type":"enum","name":"e","values":[{"name":"ZERO","number":0},"#
        + #"{"name":"MINUS","number":-1}]}"#)
    #expect(SchemaText.lines(of: enumeration) == ["enum e {", "  ZERO = 0;", "  MINUS = -1;", "}"])
  }

  @Test func methodMetricsHaveStableKeys() {
    let figures = MethodFigures(
      method: "s/M",
      calls: 5,
      inFlight: 1,
      statuses: [(0, 3), (5, 1), (99, 2)].map { (status: UInt32, calls: UInt64) in
        StatusCount(status: status, calls: calls)
      },
      p50Nanoseconds: 12_345,
      maximumNanoseconds: 3_000_000)
    #expect(
      RPCMetricsCommand.line(of: figures).line
        == #"{"type":"method_metrics","method":"s/M","calls":5,"in_flight":1,"#
        + #""statuses":{"OK":3,"NOT_FOUND":1,"99":2},"received_bytes":0,"sent_bytes":0,"#
        + #""p50_us":12.345,"p90_us":0.0,"p99_us":0.0,"max_us":3000.0}"#)
    #expect(Units.duration(nanoseconds: 999) == "999 ns")
    #expect(Units.duration(nanoseconds: 12_345) == "12.3 us")
    #expect(Units.duration(nanoseconds: 999_950) == "1.0 ms")
    #expect(Units.duration(nanoseconds: 2_500_000_000) == "2.5 s")
  }
}
