import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing

@testable import ClusterClient
@testable import CommandLineTool
@testable import Terminal

/// Programs read these keys. Keys may be added, but never renamed (docs/reference/command-line.md).
@Suite(.computes) struct OutputKeysTests {
  private func metadata() -> FileMetadata {
    FileMetadata(
      fileName: "a.dcm", format: "dicom", width: 512, height: 256, frames: 3, fileBytes: 7,
      fileDigest: [0xAB], labels: [Label(key: "study", value: "x")])
  }

  private let idKeys = ["file_id", "series_id", "study_id", "patient_id"]
  private let metadataKeys = [
    "file_name", "format", "width", "height", "frames", "file_bytes", "file_sha256", "modality",
    "plane", "patient", "labels",
  ]

  @Test func queryResultsHaveStableKeys() {
    var result = QueryResult(
      rank: 1, distance: 2, fileID: [UInt8](repeating: 1, count: 16), metadata: metadata(),
      likeness: .veryAlike, similarity: 87, frameNumber: 3)
    var answer = QueryAnswer(result: result, byCode: false)
    let common = ["type", "rank", "file_id", "site", "frame"]
    let rest = Array(idKeys.dropFirst()) + metadataKeys
    #expect(answer.line.keys == common + ["likeness", "similarity"] + rest)
    #expect(answer.line.string("likeness") == "very alike")
    #expect(answer.line.integer("frame") == 3)
    answer.path = "out/x"
    #expect(answer.line.string("path") == "out/x")
    #expect(answer.safeName == "01-s087-010101010101-a.dcm")
    #expect(
      QueryAnswer.table([answer]).lines()[1]
        == "   1  very alike  010101010101  dicom     a.dcm   out/x"
        + "       study=x"
    )
    let byCode = QueryAnswer(result: result, byCode: true)
    #expect(byCode.line.keys == common + ["distance"] + rest)
    #expect(byCode.safeName == "01-d002-010101010101-a.dcm" && byCode.comparison == "distance 2")
    result.fileStatus = StatusCode.unavailable.rawValue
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
      keys(.stored(StoreReply())) == common + idKeys + [
        "sealed_bytes", "shadow_bytes", "remarks",
      ])
    #expect(keys(.alreadyStored(StoreReply())) == common + idKeys)
    #expect(keys(.duplicate(of: "b")) == common + ["duplicate_of"])
    #expect(keys(.notTried) == common)
    let failure = CommandFailure(
      RPCError(.undecodablePicture, "no picture"), during: "storing")
    #expect(failure.isUndecodablePicture)
    #expect(keys(.failed(failure)) == common + ["error", "advice", "code", "reason"])
  }

  @Test func uploadHelpListsAllKeys() throws {
    let help = UploadCommand.helpMessage(columns: 100)
    let summary = try #require(help.firstRange(of: #"{"type":"summary"}"#))
    func words(_ text: Substring) -> Set<String> {
      Set(text.split { !$0.isLetter && $0 != "_" }.map(String.init))
    }
    let ofFiles = words(help[..<summary.lowerBound])
    let ofSummary = words(help[summary.upperBound...])
    let item = UploadItem(path: "a.png", sizeBytes: 3)
    let results: [UploadOutcome.Result] = [
      .stored(StoreReply()), .duplicate(of: "b"), .noPicture("text"),
      .failed(CommandFailure(.badInput, "no picture")),
    ]
    for result in results {
      let keys = UploadReport.line(of: UploadOutcome(item: item, result: result)).keys
      #expect(ofFiles.isSuperset(of: keys), "\(keys)")
    }
    let keys = UploadReport(outcomes: [], unreadable: [], seconds: 1).summaryLine(
      of: CommandID(marking: sha256([]))
    ).keys
    #expect(ofSummary.isSuperset(of: keys.filter { $0 != "type" }), "\(keys)")
  }

  @Test func listedFilesHaveStableKeys() {
    var file = FileEntry(metadata: metadata())
    let rest = [
      "sealed_bytes", "stored_at_milliseconds", "collection", "withheld", "removed_at_milliseconds",
    ]
    let keys = [["type"], idKeys, ["site"], metadataKeys, rest].flatMap { $0 }
    #expect(ListCommand.line(of: file).keys == keys)
    file.problem = "wrong key"
    #expect(ListCommand.line(of: file).string("error") == "wrong key")
  }

  @Test func theTableOfFilesShowsThePlacesOfLabels() {
    var marked = Label(key: "finding", value: "nodule")
    marked.frameNumber = 2
    marked.box = PictureRegion(x: 1, y: 2, width: 3, height: 4)
    var described = FileMetadata()
    described.labels = [marked, Label(key: "grade", value: "4")]
    let table = ListCommand.table([FileEntry(metadata: described)])
    #expect(table.rows.first?.last == "grade=4 finding=nodule (frame 2, box 1,2,3,4)")
  }

  @Test func aTableOfFilesHasThePresentPatientID() {
    var file = FileEntry(metadata: FileMetadata(dicom: DicomAttributes(patientID: "OLD-1")))
    file.patient = PatientRecord(aliases: [PatientAlias(id: "NEW-1"), PatientAlias(id: "OLD-1")])
    #expect(ListCommand.table([file]).rows.first?.contains("NEW-1") == true)
  }

  @Test func theNameOfAPseudonymisedFileDescribesNoSeries() {
    var metadata = FileMetadata(fileName: "f1.dcm", dicom: DicomAttributes(bodyPart: "KNEE"))
    #expect(metadata.title() == "f1.dcm")
    metadata.pseudonymised = true
    #expect(metadata.title() == "KNEE")
  }

  @Test func aSeriesShowsNoLabelThatItOverrides() {
    let labels = [
      Label(key: "k", value: "own", level: .series), Label(key: "k", value: "slice", level: .file),
      Label(key: "k", value: "hidden", level: .study),
    ]
    #expect(
      CaseSummary(SeriesEntry(labels: labels)).json(.commandLine, isOwn: true)["labels"]?.text
        == #"{"k":["own","slice"]}"#)
  }

  @Test func clusterStatusHasStableKeys() {
    var daemon = DaemonReport(role: .imageOwner, address: "h:1")
    daemon.status = NodeStatusReply()
    #expect(
      ClusterReport.line(of: daemon).keys == [
        "type", "role", "address", "state", "node", "version", "master", "model_version",
        "code_space", "encoder", "encoder_version", "files_to_recode", "series_to_derive",
        "files_to_embed", "jobs", "image_key_version",
        "index_key_version", "certificate_expires_milliseconds", "problem", "workers",
      ])
    var user = DaemonReport(role: .imageUser, address: "h:1")
    user.status = NodeStatusReply()
    #expect(
      Set(ClusterReport.line(of: user).keys).subtracting(ClusterReport.line(of: daemon).keys) == [
        "indexed_files", "stored_files", "index_complete_milliseconds", "index_problem",
      ])
    var slave = SlaveHealth(reachable: true)
    #expect(
      Set(ClusterReport.line(of: slave).keys) == [
        "type", "node", "address", "reachable", "shadows", "stored_bytes", "free_bytes",
        "read_only", "corrupt_shadows", "last_seen_milliseconds", "message", "state", "condition",
        "replacement", "given_up", "host", "rack", "zone", "reserve_bytes", "bad_shadows",
        "placed_shadows", "garbage_shadows", "distrusted", "last_audit_milliseconds",
        "unknown_shadows", "last_full_scrub_milliseconds", "scrubbed_bytes", "deleted_shadows",
        "scrub_findings", "version", "awaits_audit", "wrong_store", "growth_bytes_per_day",
        "full_at_milliseconds",
      ])
    slave.freeBytes = 11
    slave.reserveBytes = 10
    #expect(slave.stateName == "ok")
    slave.freeBytes = 10
    #expect(slave.stateName == "full")
    slave.badShadows = 1
    #expect(slave.stateName == "bad shadows")
    slave.distrusted = true
    #expect(slave.stateName == "distrusted")
    slave.readOnly = true
    #expect(slave.stateName == "read-only")
    slave.condition = .draining
    #expect(slave.stateName == "drained")
    slave.placedShadows = 1
    #expect(slave.stateName == "draining")
    slave.reachable = false
    #expect(slave.stateName == "unreachable")
    slave.givenUp = true
    #expect(slave.stateName == "given up")
    slave.condition = .lost
    #expect(slave.stateName == "lost")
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
      Set(JSONObject(of: repair).keys) == [
        "pending_files", "pending_shadows", "pending_bytes", "balancing_shadows",
        "waiting_shadows", "done_shadows", "done_bytes", "failed_attempts", "bytes_per_second",
        "seconds_left", "fewest_losses_survived", "lost_files", "rebuilt_shadows",
        "copied_shadows", "made_bytes", "passes", "off", "last_problem",
      ])
    repair.doneShadows = 12
    repair.pendingShadows = 68
    repair.bytesPerSecond = 4 << 20
    repair.secondsLeft = 125
    repair.waitingShadows = 3
    #expect(
      repair.text
        == "12 of 80 shadows, 15%, 4.0 MiB/s, about 2 min 05 s left, 3 wait for a slave")
    repair.doneShadows = 0
    repair.pendingShadows = 0
    #expect(repair.text == "3 shadows wait for a slave")
  }

  @Test func clustersAreHealthyIfAllPartsAre() {
    var report = ClusterReport(cluster: "c", operatorExpiresAt: Timestamp(milliseconds: 1))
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
    report.state?.repair = RepairStatus(lostFiles: 1)
    #expect(!report.isHealthy)
    report.state?.repair = nil
    report.daemons[0].problem = "x"
    #expect(!report.isHealthy)
  }

  @Test func aJobThatFailsForFiveMinutesIsAProblem() {
    var daemon = DaemonReport(role: .master, address: "h:1")
    var worker = WorkerStatus(name: "sweep", problem: "disk is full", failingSeconds: 299)
    daemon.add(DaemonStatusReply(workers: [worker]))
    #expect(daemon.state == "ok")
    worker.failingSeconds = 300
    daemon.add(DaemonStatusReply(workers: [worker]))
    #expect(daemon.problem == "its job 'sweep' has failed for 5 min 00 s: disk is full")
  }

  @Test(arguments: [
    ("", ["sweep", "database"]), ("no server", ["sweep"]),
    ("its job 'sweep' has failed: disk is full", ["database"]),
  ])
  func aDaemonsProblemIsNotRepeatedForItsJobs(problem: String, shown: [String]) {
    var daemon = DaemonReport(role: .imageUser, address: "h:1", problem: problem)
    daemon.workers = [
      WorkerStatus(name: "clock"), WorkerStatus(name: "sweep", problem: "disk is full"),
      WorkerStatus(name: "database", problem: "UNAVAILABLE: no server"),
    ]
    #expect(daemon.otherFailingWorkers.map(\.name) == shown)
  }

  @Test func quotasForUnknownSitesCauseARemark() {
    var usage = SiteUsage()
    #expect(QuotaCommand.remark(on: "mo1", nil)?.hasPrefix("mo1 stores no files") == true)
    // Its own quota makes even a misspelled name known to the masters.
    #expect(QuotaCommand.remark(on: "mo1", usage) != nil)
    usage.files = 1
    #expect(QuotaCommand.remark(on: "mo1", usage) == nil)
  }
}
