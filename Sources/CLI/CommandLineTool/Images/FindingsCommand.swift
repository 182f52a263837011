import ArgumentParser
import Base
import Cases
import ClusterClient
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

struct FindingsCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "findings",
    abstract: "Show and change the findings that the search learns.",
    discussion: """
      A finding is a named search by words. The search learns it by itself from the reports that \
      affirm it, for each kind of picture. 'sfmedir query' offers it only if the pictures predict \
      it for new patients, and better than device, projection and site alone. Both figures are \
      AUROCs: 0.5 is chance, and 1 is perfect.

      Chest X-rays and CT of head and chest have starter lists. A saved finding is learned for all \
      readers of the site, and replaces a listed one of its name. Changing a listed finding, or \
      that of another reader, needs the role uploader.

      A label overrules the report: NAME=yes, NAME=no, NAME=uncertain, or finding=NAME.

      EXAMPLE
        sfmedir findings
        sfmedir findings "raised diaphragm" --text "elevated hemidiaphragm" --wait 60
        sfmedir findings scoliosis --delete
        sfmedir label f80c11d7e95a effusion=no

      JSON: a line {"type":"finding"} for each finding with name, text, author, source (its \
      starter list), listed, off; a line {"type":"card"} for each kind of picture with kind, \
      patients, obstacle, and findings (name, present, absent, unknown, auroc, auroc_without, \
      used, obstacle, campaign); then one {"type":"summary"} with learning, obstacle.

      Exit codes: 0; 1 the learning has not ended within --wait; 65 unusable name or words; 66 no \
      such finding; 77 not permitted.
      """)

  @Argument(help: "The name of a finding.") var name: String?
  @Option(help: ArgumentHelp("Save this search, as for 'sfmedir ls --text'.", valueName: "words"))
  var text: String?
  @Flag(help: "Delete the finding, or switch a listed one off.") var delete = false
  @Flag(help: "Give a listed finding its own words again.") var restore = false
  @Option(
    help: ArgumentHelp("Wait up to this time until all changes are learned.", valueName: "seconds"))
  var wait = 0

  @OptionGroup var connection: ConnectionOptions

  func validate() throws {
    let changes = [text != nil, delete, restore].count { $0 }
    guard changes <= 1 else {
      throw ValidationError("--text, --delete and --restore exclude each other")
    }
    guard changes == 0 || name != nil else { throw ValidationError("name the finding") }
    try (0...86_400).check(wait, of: "--wait")
  }

  private var change: FindingsRequest.Change? {
    guard let name else { return nil }
    if let text { return .save(FindingDefinition(name: name, words: text)) }
    return delete ? .remove(name) : restore ? .restore(name) : nil
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let user = try await connection.site(.imageUser, output)
    let deadline = Instant.now + .seconds(wait)
    var reply = try await during("asking for the findings") {
      try await user.findings(after: change)
    }
    while reply.isLearning, Instant.now < deadline {
      try await Runtime.clock.sleep(for: .milliseconds(250))
      reply = try await during("asking for the findings") { try await user.findings(after: nil) }
    }
    if let name = name.map(FindingDefinition.name) {
      reply.definitions.removeAll { $0.name != name }
      for at in reply.cards.indices { reply.cards[at].findings.removeAll { $0.name != name } }
      guard delete || !reply.definitions.isEmpty else {
        throw CommandFailure(RPCError(.notFound, "there is no finding '\(printable(name))'"))
      }
    }
    show(reply, output)
    return wait > 0 && reply.isLearning ? .someFailed : .success
  }

  private func show(_ reply: FindingsReply, _ output: Output) {
    var table = Table([.init("finding"), .init("from"), .init("words", isCut: name == nil)])
    for finding in reply.definitions {
      output.emit(Self.line("finding", finding.json))
      // Without a name, the starter lists would bury the cards.
      guard name != nil || finding.source.isEmpty else { continue }
      table.add([
        finding.name, finding.source.isEmpty ? finding.author : finding.source,
        finding.isOff ? "(switched off)" : finding.words,
      ])
    }
    if reply.definitions.contains(where: { name != nil || $0.source.isEmpty }) {
      output.print(table)
    } else if delete {
      output.print("the finding is deleted")
    }
    for card in reply.cards {
      output.emit(Self.line("card", card.json))
      guard name == nil || !card.findings.isEmpty else { continue }
      output.print()
      output.print(printable(name == nil ? card.headline : "\(card.kind):"))
      if !card.findings.isEmpty { output.print(card.table) }
    }
    if name == nil, reply.cards.isEmpty {
      output.print("no findings are learned yet; that needs pictures with reports, and an encoder")
    }
    for line in reply.stateLines { output.print(printable(line)) }
    output.emit([
      "type": "summary", "learning": .bool(reply.isLearning), "obstacle": .string(reply.obstacle),
    ])
  }

  private static func line(_ type: String, _ values: JSONObject) -> JSONObject {
    var line: JSONObject = ["type": .string(type)]
    for member in values.members { line[member.key] = member.value }
    return line
  }
}

/// The card of a kind of picture as text, for `findings` and `status`.
extension FindingCard {
  var headline: String {
    guard obstacle.isEmpty else { return "\(kind): \(obstacle)" }
    return
      "\(kind): \(Units.count(Int(patients), "patient")); \(findings.count(where: \.isUsed)) of"
      + " \(Units.count(findings.count, "finding")) used"
  }

  var table: Table {
    var table = Table([
      .init("finding"), .init("with", .right), .init("without", .right), .init("unknown", .right),
      .init("pictures", .right), .init("device alone", .right), .init("used"),
    ])
    for finding in findings {
      let figures = [finding.auroc, finding.aurocWithout].map {
        finding.auroc == 0 ? "-" : Units.fixed(Double($0) / 1e6, digits: 2)
      }
      let source = finding.campaign.isEmpty ? "" : ", from the campaign \(finding.campaign)"
      table.add(
        [finding.name] + [finding.present, finding.absent, finding.unknown].map { "\($0)" }
          + figures + [finding.isUsed ? "yes\(source)" : "no: \(finding.obstacle)"])
    }
    return table
  }
}

extension FindingsReply {
  /// The lines that say why the cards may be incomplete.
  var stateLines: [String] {
    (isLearning ? ["recent changes are not learned yet"] : [])
      + (obstacle.isEmpty ? [] : ["not learned: \(obstacle)"])
  }

  /// Prints the cards for `status`. A site without reports gets nothing.
  func printCards(of node: String, to output: Output) {
    guard !cards.isEmpty || obstacle.hasSuffix(Self.awaitsDevices) else { return }
    for var card in cards {
      output.print(printable("findings of \(node) for \(card.headline)"))
      card.findings.removeAll { $0.present == 0 }
      if !card.findings.isEmpty { output.print(card.table) }
    }
    for line in stateLines { output.print(printable("findings of \(node): \(line)")) }
  }
}
