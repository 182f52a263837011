import ArgumentParser
import Base
import Cases
import ClusterClient
import Messages
import SiteClient
import Terminal

struct PatientCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "patient",
    abstract: "Say who is who: merge, split, move, decide doubts.",
    subcommands: [
      PatientShowCommand.self, PatientMergeCommand.self, PatientSplitCommand.self,
      PatientMoveCommand.self, PatientDecideCommand.self,
    ])
}

struct PatientShowCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "show",
    abstract: "Show patients, or the doubts that wait for a decision.",
    discussion: """
      Shows all patients whom a name may mean, with their aliases and studies. Without a name, it \
      lists the pairs that may be one person, the patients who may be several, and the studies in \
      doubt, each with the commands that decide it. It requires the role uploader.

      EXAMPLE
        sfmedir patient show
        sfmedir patient show 4711

      JSON: a line {"type":"patient"} for each with patient_id, patient, issuer, patient_name, \
      birth_date, sex, aliases, different_from, withheld, holds, studies. Without a name: a line \
      {"type":"doubt"} for each with reason, text, patients, announced, and the arguments merge \
      and split that decide it; and a line {"type":"study_doubt"} for each doubt about a study \
      with reason, text, advice, study_id, other_study_id, patients, waiting, answers.

      Exit codes: 0; 66 a name is unknown.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var names: PatientNames

  func execute(_ output: Output) async throws -> ExitStatus {
    let patients = try await connection.siteOfUploader(output).patients
    var shown: Set<[UInt8]> = []
    for name in names.all {
      for report in try await patients.find(name) where shown.insert(report.patientID).inserted {
        output.emit(JSONObject(type: "patient", report.json))
        PatientSheet(output: output).print(report, withDoubts: true)
      }
    }
    guard names.all.isEmpty else { return .success }
    let found = try await patients.doubts()
    for doubt in found.doubts {
      output.emit(JSONObject(type: "doubt", doubt.json))
      PatientSheet(output: output).print(doubt)
    }
    for study in found.studies {
      output.emit(JSONObject(type: "study_doubt", study.json))
      PatientSheet(output: output).print(study)
    }
    let count = found.doubts.count + found.studies.count
    output.print(
      count == 0
        ? "no decision waits"
        : "\(Units.count(count, "decision")) \(count == 1 ? "waits" : "wait")")
    return .success
  }
}

struct PatientMergeCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "merge",
    abstract: "Say that patients are one person.",
    discussion: """
      The person keeps the id and the name of the first one, and gets the studies, aliases, labels \
      and objections of all. With a single name, it says that this patient's studies are of one \
      person, which ends a proposed split. No original changes.

      EXAMPLE
        sfmedir patient merge 4711 EMERG-0815

      JSON: one line {"type":"decision"} with act, text, patients (as in 'sfmedir patient show', \
      before the change), study_ids, command_id, changed, patient_ids, remark.

      Exit codes: 0; 65 a name may mean several people; 66 a name is unknown.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var names: PatientNames
  @OptionGroup var confirmation: Confirmation

  func validate() throws { try names.requireOne() }

  var waitsForEvents: Bool { confirmation.asks }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await decide(connection, confirmation, output) { try await $0.plan(merging: names.all) }
  }
}

struct PatientSplitCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "split",
    abstract: "Say that studies or patients are of different people.",
    discussion: """
      Studies of one patient go to a new patient. Several patients are recorded as different \
      people, which ends the doubt about them. A single patient stands for the studies of the \
      proposed split. No original changes, and no objection ends.

      EXAMPLE
        sfmedir patient split d41f07c2aa19
        sfmedir patient split c3a5c81d2e10 c90b7e114f52

      JSON: the line of 'sfmedir patient merge', which also has the same exit codes.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var names: PatientNames
  @OptionGroup var confirmation: Confirmation

  func validate() throws { try names.requireOne() }

  var waitsForEvents: Bool { confirmation.asks }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await decide(connection, confirmation, output) { try await $0.plan(splitting: names.all) }
  }
}

struct PatientMoveCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "move",
    abstract: "Give studies that were filed under the wrong patient to the right one.",
    discussion: """
      A series or a file stands for its study. The files keep the name that they state, but their \
      Patient ID no longer finds them. If the right patient has no study yet, use 'sfmedir \
      patient split'.

      EXAMPLE
        sfmedir patient move A2026-0113 --to 4712

      JSON: the line of 'sfmedir patient merge', which also has the same exit codes.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var names: PatientNames
  @Option(help: ArgumentHelp("The patient who gets the studies.", valueName: "name"))
  var to: String
  @OptionGroup var confirmation: Confirmation

  func validate() throws {
    try names.requireOne()
    guard !to.isEmpty else { throw ValidationError("--to is empty") }
  }

  var waitsForEvents: Bool { confirmation.asks }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await decide(connection, confirmation, output) {
      try await $0.plan(moving: names.all, to: to)
    }
  }
}

struct PatientDecideCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "decide",
    abstract: "Answer the doubt about a study or an announced change.",
    discussion: """
      'sfmedir patient show' lists the studies in doubt. The answer confirm says that the study is \
      right as it is filed. The answers accept and reject say whether the reports and diagnoses \
      that wait for a decision belong to the study, or whether a patient gets the change that the \
      hospital's system has announced.

      EXAMPLE
        sfmedir patient decide A2026-0113 confirm
        sfmedir patient decide 4711 accept

      JSON: the line of 'sfmedir patient merge', which also has the same exit codes.
      """)

  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "The id, UID or accession number of a study, or the id of a patient.")
  var study: String
  @Argument(help: "The answer: confirm, accept or reject.") var answer: String
  @OptionGroup var confirmation: Confirmation

  func validate() throws {
    guard !study.isEmpty else { throw ValidationError("the study is empty") }
    _ = try act()
  }

  private func act() throws -> PatientAct {
    guard let act = PatientAct(answer: answer) else {
      throw ValidationError("the answer must be confirm, accept or reject")
    }
    return act
  }

  var waitsForEvents: Bool { confirmation.asks }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await decide(connection, confirmation, output) {
      try await $0.plan(answering: [study], with: act())
    }
  }
}

/// The patients or studies that a person has named.
struct PatientNames: ParsableArguments, Sendable {
  @Argument(
    help: ArgumentHelp(
      "A Patient ID, the id of a patient, study, series or file (12 digits are enough), a UID, or "
        + "an accession number. For a person's name, use 'sfmedir ls --find'.", valueName: "name"))
  var words: [String] = []
  /// Other commands need this option for a Patient ID, so people will type it here too.
  @Option(help: .hidden) var patient: [String] = []

  var all: [String] { words + patient }

  func validate() throws {
    guard !all.contains("") else { throw ValidationError("a name is empty") }
  }

  func requireOne() throws {
    guard (1...RowLimits.targets).contains(all.count) else {
      throw ValidationError("give 1 to \(RowLimits.targets) patients or studies")
    }
  }
}

/// Shows a plan, asks at a terminal, and carries the plan out.
private func decide(
  _ connection: ConnectionOptions, _ confirmation: Confirmation, _ output: Output,
  planning: (Patients) async throws -> PatientPlan
) async throws -> ExitStatus {
  let site = try await connection.siteOfUploader(output)
  let plan = try await planning(site.patients)
  PatientSheet(output: output).print(plan)
  if plan.request(as: site.command) != nil { try confirmation.ask("decide this", output) }
  let done = try await site.patients.carryOut(plan)
  var line = JSONObject(type: "decision", plan.json)
  for member in done.json.members { line[member.key] = member.value }
  output.emit(line)
  if !done.outcome.remark.isEmpty { output.remark(printable(done.outcome.remark)) }
  guard done.outcome.changed else {
    output.print("nothing has changed")
    return .success
  }
  let new = done.outcome.ids.filter { id in !plan.patients.contains { $0.patientID == id } }
  output.print(new.first.map { "done; the new patient is \($0.shortID)" } ?? "done")
  output.printUndo(of: site.command)
  return .success
}

extension ConnectionOptions {
  fileprivate func siteOfUploader(_ output: Output) async throws -> Site {
    let cluster = try await connect(output)
    try cluster.require(.uploader)
    return try cluster.site(.imageOwner)
  }
}
