import ArgumentParser
import Base
import Cases
import ClusterClient
import Messages
import SiteClient
import SiteMessages
import Terminal

struct ReviewCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "review",
    abstract: "Show and decide what is painted out or held back.",
    discussion: """
      Without an id, it lists the pictures by device and reason, and the diagnoses that need an \
      approval. With an id, it lists the pictures of that device, series or file, or changes the \
      decision about them. To see the pictures, open Review on the page. It requires the roles \
      uploader and reader.

      EXAMPLE
        sfmedir admin review
        sfmedir admin review e41f07c2aa19 --release
        sfmedir admin review f90b7e114f52 --for device --add-box 0,0,800,56
        sfmedir admin review --diagnosis 'Segond fracture' --release

      JSON: a line {"type":"group"} with device_id, device, reason, series, held, painted, \
      blocked, unchanged, decision, samples; {"type":"diagnosis"} with diagnosis, count, verdict; \
      {"type":"picture"} with file_id, series_id, device_id, device, reason, state, remark, files, \
      series_files, frames, width, height, description, date, found, painted, decisions; \
      {"type":"change"} with command_id, person, time_milliseconds, change, scope, id, undo; \
      {"type":"decision"} with command_id, changed, change, remark.

      Exit codes: 0; 66 the id or the diagnosis is unknown.
      """)

  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "The id of a device, a series or a file; 12 digits are enough.")
  var id: String?
  @Option(help: ArgumentHelp("Decide about this diagnosis instead.", valueName: "value"))
  var diagnosis: String?
  @Option(
    name: .customLong("for"),
    help: ArgumentHelp("Widen the decision to the id's series or device.", valueName: "scope"))
  var scope: String?
  @Flag(help: "Do not hold the pictures back, but paint them. Approve a diagnosis.")
  var release = false
  @Flag(help: "Release the pictures with the text that the check has found.")
  var releaseUnpainted = false
  @Flag(help: "Let nothing leave.")
  var block = false
  @Flag(help: "Drop the decision with its boxes.")
  var reset = false
  @Option(help: ArgumentHelp("Paint x,y,width,height.", valueName: "box"))
  var addBox: [String] = []
  @Option(help: ArgumentHelp("Do not paint the text that was found within it.", valueName: "box"))
  var clearBox: [String] = []
  @Option(help: ArgumentHelp("Take back an added or a cleared box.", valueName: "box"))
  var removeBox: [String] = []
  @Option(help: ArgumentHelp("The frame of the boxes, from 1. Default: all.", valueName: "n"))
  var frame: UInt32?
  @Flag(help: "List the latest decisions.")
  var history = false

  private static let shownChanges: UInt32 = 100

  func validate() throws {
    let subjects = [id != nil, diagnosis != nil, history].count { $0 }
    guard subjects <= 1 else { throw ValidationError("give an id, --diagnosis or --history") }
    let decides = try change() != nil
    guard decides ? id != nil || diagnosis != nil : diagnosis == nil && scope == nil else {
      throw ValidationError("a decision needs an id or --diagnosis, and an option such as --block")
    }
    guard frame == nil || frame != 0 && !(addBox + clearBox + removeBox).isEmpty else {
      throw ValidationError("--frame needs a box, and counts from 1")
    }
  }

  /// Returns the change without its id, or nil if the options ask for none.
  private func change() throws -> ReviewChange? {
    let flags: [(isSet: Bool, verdict: ReviewVerdict)] = [
      (release, .release), (releaseUnpainted, .releaseUnpainted), (block, .block),
    ]
    let verdicts = flags.filter(\.isSet).map(\.verdict)
    guard verdicts.count <= 1 else {
      throw ValidationError("give only one of --release, --release-unpainted and --block")
    }
    var change = try ReviewChange(
      setsVerdict: !verdicts.isEmpty, verdict: verdicts.first ?? .unspecified, add: boxes(addBox),
      remove: boxes(removeBox), resets: reset, clear: boxes(clearBox))
    if change == ReviewChange() { return nil }
    change.diagnosis = diagnosis ?? ""
    guard let scope else { return change }
    guard let named = ReviewScope(name: scope), named != .diagnosis else {
      throw ValidationError("--for takes file, series or device")
    }
    change.scope = named
    return change
  }

  private func boxes(_ texts: [String]) throws -> [ReviewBox] {
    try texts.map {
      guard let region = PictureRegion(text: $0) else {
        throw ValidationError("a box is x,y,width,height in pixels")
      }
      return ReviewBox(region: region, frameNumber: frame ?? 0)
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    try cluster.require(.uploader)
    try cluster.require(.reader)
    let site = try cluster.site(.imageOwner)
    let sheet = ReviewSheet(output: output)
    var subject: [UInt8] = []
    if let id { subject = try await site.review.id(beginning: id) }
    if var change = try change() {
      change.id = subject
      sheet.print(try await site.review.decide(change), as: site.command)
    } else if history {
      sheet.print(try await site.review.history(limit: Self.shownChanges))
    } else if subject.isEmpty {
      sheet.print(overview: try await site.review.overview())
    } else {
      var page = try await site.review.pictures(of: subject)
      var pictures = page.pictures
      while !page.next.isEmpty {
        page = try await site.review.pictures(of: subject, after: page.next)
        pictures += page.pictures
      }
      sheet.print(pictures)
    }
    return .success
  }
}

/// Prints the answers of the review as tables or as JSON lines.
private struct ReviewSheet {
  let output: Output

  func print(overview: ReviewReply) {
    let counts = ["held", "painted", "blocked", "unchanged"].map { Table.Column($0, .right) }
    var groups = Table([.init("device"), .init("name", isCut: true), .init("reason")] + counts)
    for group in overview.groups {
      output.emit(JSONObject(type: "group", group.json))
      let files = [group.heldFiles, group.paintedFiles, group.blockedFiles, group.unchangedFiles]
      groups.add([group.deviceID.shortID, group.title, group.reason.name] + files.map { "\($0)" })
    }
    var diagnoses = Table([.init("diagnosis", isCut: true), .init("count", .right), .init("state")])
    for one in overview.diagnoses {
      output.emit(JSONObject(type: "diagnosis", one.json))
      let state = one.waits ? "waits" : one.verdict == .block ? "blocked" : "approved"
      diagnoses.add([one.value, "\(one.count)", state])
    }
    for table in [groups, diagnoses] where !table.rows.isEmpty {
      output.print(table)
      output.print("")
    }
    let count = overview.waiting
    output.print(
      count == 0
        ? "no decision waits" : "\(Units.count(count, "decision")) wait\(count == 1 ? "s" : "")")
  }

  func print(_ pictures: [ReviewPicture]) {
    var table = Table([
      .init("file"), .init("series"), .init("files", .right), .init("reason"), .init("state"),
      .init("boxes", .right), .init("remark", isCut: true),
    ])
    for picture in pictures {
      output.emit(JSONObject(type: "picture", picture.json))
      table.add([
        picture.fileID.shortID, picture.seriesID.shortID, "\(picture.files)", picture.reason.name,
        picture.state.name, "\(picture.painted.count)", picture.remark,
      ])
    }
    if pictures.isEmpty { output.print("no picture is in the review") } else { output.print(table) }
  }

  func print(_ events: [ReviewEvent]) {
    var table = Table([.init("time"), .init("command"), .init("by"), .init("change")])
    for event in events.reversed() {
      output.emit(JSONObject(type: "change", event.json))
      table.add([
        Units.time(milliseconds: event.timeMilliseconds), event.command.shortID, event.person,
        event.change + (event.isUndo ? " (undo)" : ""),
      ])
    }
    if events.isEmpty { output.print("nobody has decided anything") } else { output.print(table) }
  }

  func print(_ done: ReviewReply, as command: CommandID) {
    output.emit(JSONObject(type: "decision", done.json(of: command)))
    if !done.remark.isEmpty { output.remark(printable(done.remark)) }
    output.print(done.changed ? printable(done.change) : "nothing has changed")
    if done.changed { output.printUndo(of: command) }
  }
}
