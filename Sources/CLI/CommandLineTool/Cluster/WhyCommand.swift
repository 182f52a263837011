import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import SiteClient
import Terminal

struct WhyCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "why",
    abstract: "List the objects that miss shadows, or explain the state of one.",
    discussion: """
      Files of a series are stored together in objects. Without an id, the command lists all \
      objects that miss shadows. 'sfmedir ls SERIES' shows the patient of a row.

      With an id, it shows where the shadows are, their state, and the next repair step. If the id \
      covers several objects, it shows the one that is most at risk.

      EXAMPLE
        sfmedir admin why
        sfmedir admin why --lost
        sfmedir admin why ef3a5c81d2e1 --verify

      JSON: without an id, a line {"type":"object"} for each object with \
      \(EndangeredObject.keys); then one {"type":"summary"} with series, and with files and lost, \
      which count files. With an id, a line {"type":"shadow"} for each shadow with \
      \(ExplainedShadow.keys); then one {"type":"object"} with id, object_id, site, files, \
      objects, epoch, sealed_bytes, stored_at_milliseconds, shadows, good, losses_survived, \
      missing, lost_file_ids, most_on_a_host, most_in_a_rack, most_in_a_zone, plan, last_problem, \
      verified.

      Exit codes: 0 nothing is listed, or the id's shadows are all good; 1 otherwise; 66 no such id.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Flag(help: "List only objects with files that cannot be restored now.") var lost = false
  @Flag(help: "With an id: read and verify all shadows now.") var verify = false

  @Argument(help: IDPrefix.help) var id: IDPrefix?

  func validate() throws {
    if verify, id == nil { throw ValidationError("--verify requires an id") }
    if lost, id != nil { throw ValidationError("--lost excludes an id") }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let master = try await connection.remote(.master, output)
    guard let prefix = self.id else { return try await listEndangered(master, output) }
    let id = try await IDCompletion(master: master)(prefix)
    let request = ExplainObjectRequest(id: id, verify: verify)
    let reply = try await master.call(
      MasterCloudMethods.explainObject, request, during: "explaining \(id.hex)",
      seconds: verify ? 120 : CallTimeouts.smallSeconds)
    for shadow in reply.shadows { output.emit("shadow", shadow) }
    output.emit(Self.line(of: reply, for: id))
    output.print(Self.title(of: reply, for: id))
    print(reply, output)
    let isWhole = reply.missing == 0 && reply.shadows.allSatisfy { $0.state == .good }
    return isWhole ? .success : .someFailed
  }

  static func title(of reply: ExplainObjectReply, for id: [UInt8]) -> String {
    let record = reply.record ?? ObjectRecord()
    let object =
      "object \(record.objectID.hex) of \(printable(record.site))"
      + " with \(Units.count(record.keptFiles, "file"))"
    guard let subject = Subject(id) else { return object }
    let place = reply.objects > 1 ? "\(reply.objects) objects; most at risk is " : ""
    return "\(subject.level.name) \(id.hex) is in \(place)\(object)"
  }

  private func print(_ reply: ExplainObjectReply, _ output: Output) {
    let record = reply.record ?? ObjectRecord()
    output.print(
      "stored \(Units.time(milliseconds: record.storedAtMilliseconds)),"
        + " \(Units.bytes(record.sealedBytes)) encrypted")
    output.print()
    var table = Table([
      .init("shadow", .right), .init("slave"), .init("zone"), .init("rack"), .init("host"),
      .init("state"), .init("remark"),
    ])
    for shadow in reply.shadows {
      let remark =
        shadow.movingTo.isEmpty ? shadow.remark : "being rebuilt on \(shadow.movingTo)"
      table.add([
        "\(shadow.index)", shadow.slave, SlaveText.domain(shadow.zone, unless: shadow.rack),
        SlaveText.domain(shadow.rack, unless: shadow.host),
        SlaveText.domain(shadow.host, unless: shadow.slave),
        SlaveText.name(of: shadow.state), remark,
      ])
    }
    output.print(table)
    output.print()
    let good = "\(reply.good) of \(Units.count(reply.shadows.count, "shadow")) are good"
    if !reply.lostFileIDs.isEmpty, reply.lostFileIDs.count < record.keptFiles {
      output.print(output.styled(Self.text(ofLost: reply.lostFileIDs), .red))
      output.print("the object's other files can be read")
    } else if reply.missing > 0 {
      output.print(
        output.styled(
          "\(good), \(reply.missing) too few: the object cannot be restored now", .red))
    } else {
      output.print(
        "\(good); the object survives "
          + "\(Units.count(reply.lossesSurvived, "more loss", "more losses"))"
      )
      for (what, most) in [
        ("host", reply.mostOnAHost), ("rack", reply.mostInARack), ("zone", reply.mostInAZone),
      ] where most > reply.lossesSurvived && most > 1 {
        output.print(
          output.styled("the loss of one \(what) may destroy \(most) of them at once", .yellow))
      }
    }
    if reply.verified { output.print("all shadows were read and verified") }
    if !reply.plan.isEmpty { output.print("next: \(printable(reply.plan))") }
    if !reply.lastProblem.isEmpty {
      output.print("last failure: \(printable(reply.lastProblem))")
    }
  }

  fileprivate static func text(ofLost ids: [[UInt8]]) -> String {
    "\(Units.count(ids.count, "file")) cannot be restored now: "
      + ids.map(\.shortID).joined(separator: " ")
  }

  static func line(of reply: ExplainObjectReply, for id: [UInt8]) -> JSONObject {
    let record = reply.record ?? ObjectRecord()
    var line = JSONObject("object", of: reply)
    line["record"] = nil
    line["shadows"] = JSONValue(reply.shadows.count)
    line["id"] = .string(id.hex)
    line["object_id"] = .string(record.objectID.hex)
    line["site"] = .string(record.site)
    line["files"] = JSONValue(record.keptFiles)
    line["sealed_bytes"] = JSONValue(record.sealedBytes)
    line["stored_at_milliseconds"] = JSONValue(record.storedAtMilliseconds)
    return line
  }
}

extension WhyCommand {
  private func listEndangered(_ master: Remote, _ output: Output) async throws -> ExitStatus {
    var request = ListEndangeredRequest(lostOnly: lost)
    var objects: [EndangeredObject] = []
    while true {
      let reply = try await master.call(
        MasterCloudMethods.listEndangered, request, during: "listing endangered objects")
      objects += reply.objects
      // Avoid an endless loop if a reply claims more objects but makes no progress.
      guard reply.more, reply.scannedThrough != request.after else { break }
      request.after = reply.scannedThrough
      try Task.checkCancellation()
    }
    objects.sort { ($0.missing, $1.lossesSurvived) > ($1.missing, $0.lossesSurvived) }
    var table = Table([
      .init("object"), .init("series"), .init("site"), .init("files", .right),
      .init("shadows", .right),
      .init("good", .right), .init("survives"),
    ])
    for object in objects {
      output.emit("object", object)
      table.add([
        object.objectID.shortID, object.seriesID.shortID, object.site, "\(object.files)",
        "\(object.shadows)", "\(object.good)",
        !object.problem.isEmpty
          ? object.problem
          : object.missing > 0
            ? "\(object.lostFiles) lost: \(object.missing) too few"
            : Units.count(object.lossesSurvived, "loss", "losses"),
      ])
    }
    let count = objects.reduce(0) { $0 + Int($1.files) }
    let lostCount = objects.reduce(0) { $0 + $1.lostFiles }
    let series = Set(objects.map(\.seriesID)).count
    output.emit([
      "type": "summary", "files": JSONValue(count), "lost": JSONValue(lostCount),
      "series": JSONValue(series),
    ])
    if objects.isEmpty {
      output.print(lost ? "no file is lost" : "every file has all of its shadows")
      return .success
    }
    output.print(table)
    // A row names an object that is lost as a whole.
    for object in objects where object.lostFiles > 0 && object.lostFiles < object.files {
      output.print("series \(object.seriesID.shortID): \(Self.text(ofLost: object.lostFileIDs))")
    }
    output.print("\(Units.count(count, "file")) of \(series) series, \(lostCount) lost")
    output.remark("'sfmedir ls SERIES' shows the patient of a row")
    return .someFailed
  }
}

extension EndangeredObject {
  /// The number of lost files. If the reply names none of a lost object, all of them count.
  fileprivate var lostFiles: Int {
    if !lostFileIDs.isEmpty { return lostFileIDs.count }
    return missing > 0 || !problem.isEmpty ? Int(files) : 0
  }
}

extension ObjectRecord {
  /// The number of files that have neither expired nor been erased.
  fileprivate var keptFiles: Int { max(0, Int(fileCount) - files.count(where: \.isGone)) }
}
