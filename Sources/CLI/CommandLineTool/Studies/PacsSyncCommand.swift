import ArgumentParser
import Base
import Cases
import ClusterClient
import Dicom
import Messages
import RPC
import SiteMessages
import Terminal

/// The PACS and the period of a comparison.
struct PacsPeriod: ParsableArguments, Sendable {
  @Option(help: ArgumentHelp("The first study date (default: no limit).", valueName: "date"))
  var since: String?
  @Option(help: ArgumentHelp("The last study date (default: no limit).", valueName: "date"))
  var until: String?
  @Option(help: ArgumentHelp("The PACS (default: the gateway's first).", valueName: "title"))
  var from: String?
  @Flag(help: "Leave out studies without a date. Finding them takes a search of the whole PACS.")
  var withoutUndated = false

  func validate() throws { _ = try request(.list) }

  /// Returns the request for this period, or throws a `ValidationError`.
  func request(_ kind: ComparisonKind) throws -> ComparePacsRequest {
    let first = try validated { try since.map { try TimeRange($0, of: "--since").days.lowerBound } }
    let last = try validated { try until.map { try TimeRange($0, of: "--until").days.upperBound } }
    // The hospital's today may be tomorrow in UTC.
    let today = Int(Runtime.clock.wallMilliseconds() / 86_400_000) + 1
    guard first ?? .min <= last ?? today else {
      throw ValidationError("--since is after the last date")
    }
    let dates = [first, last].map { $0.map { CalendarDay(number: $0).text } ?? "" }
    let isOpen = last.map { $0 > today && CalendarDay(dates[1]) == nil } ?? false
    for (date, name) in zip(dates, isOpen ? ["--since"] : ["--since", "--until"])
    where !date.isEmpty && CalendarDay(date) == nil {
      throw ValidationError("\(name) must be in the years 1850 to 2199")
    }
    return ComparePacsRequest(
      pacs: from ?? "", kind: kind, since: dates[0], until: isOpen ? "" : dates[1],
      withoutUndated: withoutUndated)
  }
}

extension ComparePacsRequest {
  /// Lets the gateway run this comparison, and passes on its replies until it has ended.
  func follow(
    at gateway: Remote, timeout: Int?, _ output: Output, _ take: (ComparePacsReply) -> Void
  ) async throws {
    let progress = ProgressLine(output)
    defer { progress.end() }
    var request = self
    request.seconds = UInt32(max(1, (timeout ?? 3600) / 2))
    var studies = (done: 0, expected: 0)
    var objects: UInt64 = 0
    var hasEnded = false
    while !hasEnded {
      try await gateway.stream(
        PacsGatewayMethods.comparePacs, request, during: "the comparison has stopped",
        timeout: .seconds(max(2, timeout ?? 3600))
      ) { call in
        while let reply = try await call.receiveMessage() {
          if reply.comparison != 0 { request.comparison = reply.comparison }
          hasEnded = reply.isLast
          studies.done += reply.studies.count { !$0.studyUid.isEmpty && !$0.isRefiled }
          objects += reply.comparedObjects
          if reply.resumedFromMilliseconds > 0 {
            let time = Units.time(milliseconds: reply.resumedFromMilliseconds)
            output.remark("continuing the proof that began at \(time); --restart begins again")
          }
          studies.expected = Swift.max(studies.expected, Int(reply.expectedStudies), studies.done)
          if reply.studies.contains(where: \.isNotable) { progress.end() }
          take(reply)
          let contents = objects > 0 ? ", the contents of \(Units.count(objects, "object"))" : ""
          progress.show("\(studies.done) of \(studies.expected) studies compared\(contents)")
        }
      }
    }
  }
}

extension ComparedStudy {
  fileprivate var isNotable: Bool {
    missing + erased + removed > 0 || !problem.isEmpty || isRefiled
  }

  /// The line about a study that the comparison has put in doubt.
  var refiledText: String {
    "\(printable(studyUid)): in doubt, because the PACS has its pictures under another person now;"
      + " see 'sfmedir patient show'"
  }
}

struct PacsSyncCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "sync",
    abstract: "Fetch the instances that a PACS has and SFMedIR lacks.",
    discussion: """
      Compares each study of the period object by object, and also the studies without a date. \
      Fetches what is missing or corrected, and waits until it is stored. Files that were removed \
      or erased here are counted, and stay out. So do further instances of a removed study or \
      series. Nothing is ever deleted. A study that the PACS has refiled for another person is put \
      in doubt.

      EXAMPLE
        sfmedir admin pacs sync --since 2026-03-01

      JSON: a line {"type":"study"} for each study that differs with study_uid, study_date, \
      in_pacs, missing, fetched, erased, removed, problem, and with --compare not_in_pacs (file \
      ids). A list that the PACS has cut has no study_uid. A line {"type":"refiled"} with \
      study_uid for each study that is put in doubt. Then one {"type":"summary"} with complete, \
      in_pacs, missing, fetched, erased, removed, and with --compare not_in_pacs.

      Exit codes: 0 nothing is missing; 1 differences remain, or a part could not be listed.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var period: PacsPeriod
  @Flag(help: "Fetch nothing, and also list what the PACS no longer has.") var compare = false

  /// The study and the file id of stored instances, by the instance's UID.
  private typealias Instances = [String: (study: ComparedStudy, id: String)]

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    let gateway = try cluster.remote(.gateway)
    let request = try period.request(compare ? .list : .fetch)
    var unseen = compare ? try await instances(for: request, cluster) : [:]
    var studies: [ComparedStudy] = []
    var total = ComparedStudy()
    var isComplete = true
    try await request.follow(at: gateway, timeout: connection.timeout, output) { reply in
      for uid in reply.instanceUids { unseen[uid] = nil }
      for study in reply.studies where study.isRefiled {
        output.emit(["type": "refiled", "study_uid": .string(study.studyUid)])
        output.print(study.refiledText)
      }
      for study in reply.studies where !study.isRefiled {
        for count in [\ComparedStudy.instances, \.missing, \.fetched, \.erased, \.removed] {
          total[keyPath: count] += study[keyPath: count]
        }
        if !study.problem.isEmpty { isComplete = false }
        if compare { studies.append(study) } else if study.isNotable { show(study, [], output) }
      }
    }
    let onlyHere = compare ? show(studies, unseen, output) : 0
    var line: JSONObject = ["type": "summary", "complete": .bool(isComplete)]
    if compare { line["not_in_pacs"] = JSONValue(onlyHere) }
    if !isComplete { total.problem = "not complete" }
    show(total, as: "total", line, onlyHere: onlyHere, output)
    return isComplete && onlyHere == 0 ? .success : .someFailed
  }

  private func instances(for request: ComparePacsRequest, _ cluster: ClusterConnection)
    async throws -> Instances
  {
    // A file without a date has that of its study. Files of other days take no memory.
    var studies = StudiesOfFiles()
    var candidates: [(site: String, study: [UInt8], studyUID: String, uid: String, id: String)] = []
    try await cluster.site(.imageOwner).listFiles { page in
      for image in page {
        guard let tags = image.metadata?.dicom else { continue }
        if let date = CalendarDay(tags.studyDate)?.text {
          guard date >= request.since, request.until.isEmpty || date <= request.until else {
            continue
          }
          studies.add(image)
        }
        candidates.append(
          (image.site, image.studyID, tags.studyUid, tags.instanceUid, image.fileID.hex))
      }
    }
    var found: Instances = [:]
    for file in candidates {
      let values = studies.values(of: FileEntry(site: file.site, studyID: file.study))
      guard let date = CalendarDay(values?.date)?.text else { continue }
      found[file.uid] = (ComparedStudy(studyUid: file.studyUID, date: date), file.id)
    }
    return found
  }

  /// Shows the studies that differ, with the files that only the archive has. Returns the number of
  /// these files.
  private func show(_ studies: [ComparedStudy], _ unseen: Instances, _ output: Output) -> Int {
    // A cut list does not prove that the PACS lacks an instance.
    let cut = Set(studies.filter(\.isCut).map { $0.studyUid.isEmpty ? $0.date : $0.studyUid })
    let files = unseen.values.filter { cut.isDisjoint(with: [$0.study.date, $0.study.studyUid]) }
    let onlyHere = Dictionary(grouping: files, by: \.study.studyUid)
    let listed = Set(studies.map(\.studyUid))
    let all = studies + onlyHere.filter { !listed.contains($0.key) }.map(\.value[0].study)
    for study in all.sorted(by: { ($0.date, $0.studyUid) < ($1.date, $1.studyUid) }) {
      let ids = onlyHere[study.studyUid, default: []].map(\.id).sorted()
      if study.isNotable || !ids.isEmpty { show(study, ids, output) }
    }
    return files.count
  }

  private func show(_ study: ComparedStudy, _ onlyHere: [String], _ output: Output) {
    var line: JSONObject = [
      "type": "study", "study_uid": .string(study.studyUid), "study_date": .string(study.date),
      "problem": .string(study.problem),
    ]
    if compare { line["not_in_pacs"] = JSONValue(onlyHere) }
    let date = study.date.isEmpty ? "no date" : study.date
    let name = study.studyUid.isEmpty ? date : "\(date) \(study.studyUid)"
    show(study, as: name, line, onlyHere: onlyHere.count, output)
  }

  private func show(
    _ found: ComparedStudy, as name: String, _ start: JSONObject, onlyHere: Int, _ output: Output
  ) {
    var line = start
    line["in_pacs"] = JSONValue(found.instances)
    line["missing"] = JSONValue(found.missing)
    line["fetched"] = JSONValue(found.fetched)
    line["erased"] = JSONValue(found.erased)
    line["removed"] = JSONValue(found.removed)
    output.emit(line)
    var text = "\(name): \(found.instances) in the PACS, \(found.missing) missing here, "
    text += compare ? "\(onlyHere) only here" : "\(found.fetched) fetched"
    if found.erased > 0 { text += ", \(found.erased) erased by officers" }
    if found.removed > 0 { text += ", \(found.removed) removed here" }
    if found.isCut, found.instances == 0 { text = name }
    output.print(printable(found.problem.isEmpty ? text : "\(text); \(found.problem)"))
  }
}
