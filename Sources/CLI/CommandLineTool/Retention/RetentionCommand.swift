import ArgumentParser
import Base
import Cases
import ClusterClient
import Enrollment
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

struct RetentionCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "retention",
    abstract: "Say how long studies are kept; list and erase those that are due.",
    discussion: """
      Without an option it lists the rules. A study is due when a rule fits each of its series, \
      and the longest period of all rules that fit has ended. A study with an unknown or \
      implausible date is never due. Nothing is deleted by itself: --due lists the studies that \
      are due, with a code, and --erase CODE orders the erasure of just that list. That is one \
      decision of several officers, for up to 500,000 studies, and ends with one receipt.

      The date is counted by the masters' running time, so that a wrong clock makes nothing due. \
      After a downtime or a restore it lags, until an officer gives --today.

      EXAMPLE
        sfmedir admin retention --set general --years 10 --until-age 28
        sfmedir admin retention --set therapy --modality RTPLAN,RTDOSE --years 30
        sfmedir admin retention --due
        sfmedir admin retention --erase 7c01d2e94ab3 --receipt erased.txt

      JSON: a line {"type":"rule"} for each rule with name, modalities, label_key, label_value, \
      years, forever, until_age, status (in_force, set, removed), and with --due or --all studies \
      (how many it fits). Then a line {"type":"study"} for each listed study with study_id, \
      patient_id, state (due, kept, held, no_rule, in_doubt), date, keep_until, rule, remark, \
      modalities, files, stored_at_milliseconds, patient; and one {"type":"retention"} with today, \
      clock_today (if it is later), list (the code), listed, and the number of studies in each \
      state. With --erase: the studies, and a line as in 'sfmedir admin erasure'.

      Exit codes: 0; 1 a part of the list was not erased; 65 the list has changed; 66 there is no \
      such rule; 75 signatures are missing.
      """)

  @OptionGroup var connection: ConnectionOptions
  @Option(help: ArgumentHelp("Add this rule, or replace it.", valueName: "name")) var set: String?
  @Option(help: ArgumentHelp("With --set: keep so long after the study.", valueName: "count"))
  var years: UInt32?
  @Flag(help: "With --set: keep for ever.") var forever = false
  @Option(
    help: ArgumentHelp("With --years: also keep until the patient is so old.", valueName: "years"))
  var untilAge: UInt32?
  @Option(help: ArgumentHelp("With --set: only these modalities.", valueName: "codes"))
  var modality: [String] = []
  @Option(help: ArgumentHelp("With --set: only with this label.", valueName: "key[=value]"))
  var label: [String] = []
  @Option(help: ArgumentHelp("Remove this rule.", valueName: "name")) var remove: String?
  @Flag(help: "List the studies that are due.") var due = false
  @Flag(help: "List all studies with their periods, or why they have none.") var all = false
  @Option(help: ArgumentHelp("As officers: erase the list with this code.", valueName: "code"))
  var erase: String?
  @OptionGroup var receipt: ReceiptOptions
  @OptionGroup var confirmation: Confirmation
  @Option(help: ArgumentHelp("Confirm that the clocks are right.", valueName: "date"))
  var today: String?

  /// The owner reads all records, which takes long in a large archive.
  var waitsForEvents: Bool { due || all || erase != nil }

  private var acts: Int {
    [set != nil, remove != nil, due, all, erase != nil, today != nil].count { $0 }
  }

  private func rule(named name: String) throws -> RetentionRule {
    guard (years != nil) != forever, years != 0, untilAge != 0, label.count <= 1 else {
      throw ValidationError(
        "a rule needs either --years or --forever, numbers from 1 on, and at most one --label")
    }
    let pair = label.first.map { keyAndValue($0) ?? (key: $0, value: "") }
    // An unset variable in a script must not make a rule fit everything.
    guard pair?.key.withoutOuterBlanks != "",
      label.first?.withoutOuterBlanks.hasSuffix("=") != true
    else { throw ValidationError("--label takes a key, or key=value") }
    let codes = modality.flatMap { $0.split(separator: ",", omittingEmptySubsequences: false) }
    do {
      return try RetentionRule(
        name: name, modalities: codes.map(String.init), labelKey: pair?.key ?? "",
        labelValue: pair?.value ?? "", years: years ?? 0, untilAge: untilAge ?? 0
      ).checked()
    } catch { throw ValidationError(error.message) }
  }

  private func day(of text: String) throws -> UInt32 {
    let days = try validated { try TimeRange(text, of: "--today").days }
    // Words such as "today" would only repeat this machine's clock.
    guard days.count == 1,
      text.split(whereSeparator: { !$0.isNumber }).contains(where: { $0.count >= 4 })
    else { throw ValidationError("--today takes a whole date, such as 2027-01-31") }
    return UInt32(clamping: days.lowerBound)
  }

  func validate() throws {
    guard acts <= 1 else {
      throw ValidationError("give only one of --set, --remove, --due, --all, --erase and --today")
    }
    let describesRule = years != nil || forever || untilAge != nil || !(modality + label).isEmpty
    guard set != nil || !describesRule else {
      throw ValidationError("--years, --forever, --until-age, --modality and --label require --set")
    }
    guard erase != nil || !receipt.waits else {
      throw ValidationError("--wait and --receipt require --erase")
    }
    guard erase.map({ IDPrefix($0) != nil }) ?? true else {
      throw ValidationError("--erase takes the code of a list, as --due prints it")
    }
    _ = try set.map(rule)
    _ = try today.map(day)
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    let owner = try cluster.site(.imageOwner)
    let sheet = RetentionSheet(output: output)
    if acts > 0 { try cluster.require(.officer) }
    func ask(_ action: String, _ act: RetentionAct) async throws -> RetentionReply {
      try await during(action) { try await owner.retention(act) }
    }
    if let code = erase.flatMap({ IDPrefix($0) }) {
      return try await eraseList(code, in: cluster, output)
    } else if due || all {
      sheet.printSurvey(try await ask("applying the rules", .due(DueQuestion(all: all))), all: all)
    } else if let rule = try set.map(rule) {
      for former in try await ask("setting the rule", .setRule(rule)).rules where former != rule {
        sheet.print(former, status: "removed", "replaced: the rule \(former.text)")
      }
      sheet.print(rule, status: "set", "the rule \(rule.text)")
    } else if let remove {
      for rule in try await ask("removing the rule", .removeRule(remove)).rules {
        sheet.print(rule, status: "removed", "removed: the rule \(rule.text)")
      }
    } else {
      if let today { _ = try await ask("confirming the date", .confirmedDay(day(of: today))) }
      sheet.printRules(try await ask("listing the rules", .listRules))
    }
    return .success
  }

  /// Returns the number of the erasure that an interrupted command has ordered for the list.
  private func erasure(of code: IDPrefix, _ calls: TrustCalls) async throws -> UInt64? {
    let erasures = try await calls.list(
      TrustMethods.listErasures, ListErasuresRequest(), during: "listing the erasures")
    let found = erasures.last {
      !$0.isVoid && $0.order.map { $0.dueDigest.count == 16 && code.matches($0.dueDigest) } == true
    }
    guard let found, let order = found.order else { return nil }
    if found.stage == .hiding || order.part != nil { return order.number }
    // Officers may have admitted the studies since.
    let owner = try calls.cluster.site(.imageOwner)
    let stored = try await during("applying the rules") {
      try await owner.retention(.due(DueQuestion(studyIDs: order.subjectIDs))).studies
    }
    return stored.isEmpty ? order.number : nil
  }

  private func eraseList(_ code: IDPrefix, in cluster: ClusterConnection, _ output: Output)
    async throws -> ExitStatus
  {
    let calls = TrustCalls(cluster, output)
    if let number = try await erasure(of: code, calls) {
      output.remark("erasure \(number) has been ordered for this list already")
      return try await receipt.show(number, isNew: true, calls, output)
    }
    let open = try await calls.list(
      TrustMethods.listDecisions, Empty(), during: "listing the decisions"
    ).first { $0.dueDigest.map(code.matches) == true && $0.erasure?.site == cluster.person.site }
    let list = try await DueStudies(listedAs: code, in: open, at: cluster)
    guard list.orders.count == 1 || receipt.receipt != nil else {
      throw CommandFailure(
        .usage, "nothing was erased: the cluster does not keep the ids of so long a list",
        advice: "save them with --receipt FILE")
    }
    RetentionSheet(output: output).printErasure(of: list)
    try confirmation.ask("order this erasure", output)
    // A rule or a label may have changed while the question waited.
    if confirmation.asks { _ = try await DueStudies(listedAs: code, in: open, at: cluster) }
    let ordered = try await calls.order(list.orders)
    if receipt.waits {
      output.remark("erasure \(ordered.number) is ordered, and continues if you interrupt this")
    }
    return try await receipt.show(ordered.number, isNew: true, calls, output)
  }
}
