import ArgumentParser
import Base
import ClusterClient
import Enrollment
import Messages
import SiteMessages
import Terminal

struct StudyCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "study",
    abstract: "Send studies to a PACS; withhold patients.",
    subcommands: [StudySendCommand.self, StudyWithholdCommand.self, StudyReleaseCommand.self])
}

struct StudyWithholdCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "withhold",
    abstract: "End sharing and training for a patient.",
    discussion: """
      Moves the patient's series to the collection 'default' and keeps them there, later uploads \
      too. Researchers and the page no longer get them; readers of your site still find them on \
      the command line. The id of a study, series or file stands for its patient. An objection \
      with --patient is recorded even if no file is stored yet; the exit code is then 66, because \
      the id may be mistyped. Patients who may be the same person are withheld too, and named.

      EXAMPLE
        sfmedir admin study withhold --patient 4711

      JSON: a line {"type":"patient"} for each id with target, withheld, files, series, studies, \
      patients, remark, command_id; or with error, advice, code, reason.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var targets: ListedTargets

  func validate() throws { try targets.requireOne() }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await ConsentChange(withheld: true, output: output).run(targets, connection)
  }
}

struct StudyReleaseCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "release",
    abstract: "Allow a withheld patient's series to be shared again.",
    discussion: """
      The series stay in the collection 'default' until you move them. A remark names the \
      patients who may have been withheld along with this one, and need their own release.

      EXAMPLE
        sfmedir admin study release --patient 4711

      JSON: the lines of 'sfmedir admin study withhold'.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var targets: ListedTargets

  func validate() throws { try targets.requireOne() }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await ConsentChange(withheld: false, output: output).run(targets, connection)
  }
}

private struct ConsentChange {
  let withheld: Bool
  let output: Output

  func run(_ targets: ListedTargets, _ connection: ConnectionOptions) async throws -> ExitStatus {
    let owner = try await connection.site(.imageOwner, output)
    let command = owner.command
    var statuses: [ExitStatus] = []
    var hasChanged = false
    for part in try await targets.resolved(at: owner, for: .consent, output).calls() {
      let outcomes = try await owner.withhold(part.map(\.target), withheld)
      statuses += zip(part, outcomes).map { report($1, of: $0, as: command) }
      hasChanged = hasChanged || outcomes.contains(where: \.changed)
    }
    if hasChanged, withheld {
      output.print(
        "command \(command.bytes.shortID); 'sfmedir admin study release' ends the withholding")
    } else if hasChanged {
      output.printUndo(of: command)
    }
    return Set(statuses).count == 1 ? statuses[0] : .someFailed
  }

  private func report(_ outcome: TargetOutcome, of named: Targets.Named, as command: CommandID)
    -> ExitStatus
  {
    let target = named.text
    let name = printable(target)
    var line: JSONObject = ["type": "patient", "target": .string(target)]
    defer { output.emit(line) }
    if let error = outcome.failure?.error {
      let failure = named.explaining(
        CommandFailure(error, during: "\(withheld ? "withholding" : "releasing") \(name)"))
      failure.add(to: &line)
      output.fail(items: [failure])
      return failure.status
    }
    let counts = outcome.counts ?? SubjectCounts()
    line["withheld"] = .bool(withheld)
    line["files"] = JSONValue(counts.files)
    counts.add(to: &line)
    line["command_id"] = .string(command.description)
    output.print(
      withheld
        ? "\(name): \(counts.text) withheld, and later ones of this patient"
        : "\(name): \(counts.text) released; they stay in their collection")
    if !outcome.remark.isEmpty {
      line["remark"] = .string(outcome.remark)
      output.remark("\(name): \(printable(outcome.remark))")
    }
    if counts.files > 0 { return .success }
    guard outcome.ids.isEmpty else {
      output.remark("\(name): this covers removed files, also those that data sets keep")
      return .success
    }
    output.remark("\(name): this site has no file of that patient; check the id")
    if IDPrefix(target) != nil { output.remark(Targets.idAdvice) }
    return .notFound
  }
}
