import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct WhyCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "why",
    abstract:
      "Show where an image's shadows are, their state, and the next repair step.",
    discussion: """
      EXAMPLE
        sfmedir admin why 0f3a5c81d2e1 --verify

      JSON: a line {"type":"shadow"} for each shadow with \(ExplainedShadow.keys); then one \
      {"type":"image"} with image_id, owner, files_in_pack, epoch, sealed_bytes, \
      stored_at_milliseconds, shadows, good, losses_survived, missing, most_on_a_host, \
      most_in_a_rack, most_in_a_zone, plan, last_problem, verified.

      Exit codes: 0 all shadows are good; 1 some are not; 66 no such image.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Flag(help: "Read and verify all shadows now.") var verify = false

  @Argument(help: IDPrefix.help) var id: IDPrefix

  func execute(_ output: Output) async throws -> ExitStatus {
    let master = try await connection.remote(.master, output)
    let id = try await IDCompletion(master)(id)
    let request = ExplainObjectRequest(fileID: id.bytes, verify: verify)
    let reply = try await master.call(
      MasterCloudMethods.explainObject, request, during: "explaining \(id.bytes.hex)",
      seconds: verify ? 120 : CallTimeouts.smallSeconds)
    for shadow in reply.shadows { output.emit("shadow", shadow) }
    output.emit(Self.line(of: reply, for: id))
    output.print(Self.title(of: reply.record ?? ObjectRecord(), for: id))
    print(reply, output)
    return reply.shadows.allSatisfy { $0.state == .good } ? .success : .someFailed
  }

  /// It does not show the id of a slice's pack, because that id would remove all its slices.
  static func title(of record: ObjectRecord, for id: FileID) -> String {
    let files = Units.count(record.keptFiles, "slice")
    guard record.isPack else { return "image \(id) of \(record.owner)" }
    return record.fileID == id.bytes
      ? "pack \(id) of \(record.owner) with \(files); 'sfmedir rm' with this id removes them all"
      : "image \(id) of \(record.owner), in a pack of \(files) that share their shadows"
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
    if reply.missing > 0 {
      output.print(
        output.styled(
          "\(good), \(reply.missing) too few: the image cannot be restored now", .red))
    } else {
      output.print(
        "\(good); the image survives "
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

  static func line(of reply: ExplainObjectReply, for id: FileID) -> JSONObject {
    let record = reply.record ?? ObjectRecord()
    var line = JSONObject("image", of: reply)
    (line["record"], line["shadows"]) = (nil, JSONValue(reply.shadows.count))
    (line["image_id"], line["owner"]) = (.string(id.bytes.hex), .string(record.owner))
    line["files_in_pack"] = JSONValue(record.isPack ? record.keptFiles : 0)
    line["sealed_bytes"] = JSONValue(record.sealedBytes)
    line["stored_at_milliseconds"] = JSONValue(record.storedAtMilliseconds)
    return line
  }
}

struct EndangeredCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "endangered",
    abstract: "List all images that miss shadows.",
    discussion: """
      A pack with many slices of a series is one row. 'sfmedir ls ID' shows a row's series and \
      patient.

      EXAMPLE
        sfmedir admin endangered --lost

      JSON: a line {"type":"image"} for each image with \(EndangeredObject.keys); then one \
      {"type":"summary"} with images and lost, which count each file of a pack.

      Exit codes: 0 there are none; 1 there are some.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Flag(help: "List only images that cannot be restored now.") var lost = false

  func execute(_ output: Output) async throws -> ExitStatus {
    let master = try await connection.remote(.master, output)
    var request = ListEndangeredRequest(lostOnly: lost)
    var images: [EndangeredObject] = []
    while true {
      let reply = try await master.call(
        MasterCloudMethods.listEndangered, request, during: "listing endangered images")
      images += reply.images
      // Avoid an endless loop if a reply claims more images but makes no progress.
      guard reply.more, reply.scannedThrough != request.after else { break }
      request.after = reply.scannedThrough
      try Task.checkCancellation()
    }
    images.sort { ($0.missing, $1.lossesSurvived) > ($1.missing, $0.lossesSurvived) }
    var table = Table([
      .init("image"), .init("owner"), .init("files", .right), .init("shadows", .right),
      .init("good", .right), .init("survives"),
    ])
    for image in images {
      output.emit("image", image)
      table.add([
        image.fileID.hex, image.owner, "\(image.files)", "\(image.shadows)", "\(image.good)",
        !image.problem.isEmpty
          ? image.problem
          : image.missing > 0
            ? "lost: \(image.missing) too few"
            : Units.count(image.lossesSurvived, "loss", "losses"),
      ])
    }
    let (count, lostCount) = (
      images.reduce(0) { $0 + Int($1.files) },
      images.reduce(0) { $0 + ($1.missing > 0 || !$1.problem.isEmpty ? Int($1.files) : 0) }
    )
    output.emit([
      "type": "summary", "images": JSONValue(count), "lost": JSONValue(lostCount),
    ])
    if images.isEmpty {
      output.print(lost ? "no image is lost" : "every image has all of its shadows")
      return .success
    }
    output.print(table)
    output.print("\(Units.count(count, "image")), \(lostCount) lost")
    output.remark("'sfmedir ls ID' shows the series and the patient of a row")
    return .someFailed
  }
}
