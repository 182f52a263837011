import ArgumentParser
import Base
import Cases
import ClusterClient
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

struct DatasetCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "dataset",
    abstract: "Freeze a selection for training; show or fetch it.",
    discussion: """
      A data set has the files and labels of one moment, and a split by person that is stratified \
      by a label and keeps near copies in one part. It copies no pixels, but its files do not \
      expire. Erased and withheld cases drop out, and the card counts them. Freezing a name again \
      makes its next version, in which each person stays in their part. Researchers see only \
      pseudonymised sets. A set is named as NAME for its last version, as NAME:VERSION, or by 12 \
      digits of its digest.

      ACTIONS
        list [ID...]         all sets; with ids or --patient, those that have these cases
        freeze NAME [ID...]  the series that match the filters and the ids
        show SET             the card
        cases SET            the cases with their parts and labels
        get SET              the files, into the folder --output
        delete NAME:VERSION  only for its author and officers; this cannot be undone

      EXAMPLE
        sfmedir dataset freeze knee --modality MR --label diagnosis --split 70,15,15
        sfmedir dataset show knee:1
        sfmedir dataset list --patient 4711

      JSON: a line {"type":"dataset"} for each set with id, name, version, digest, author, \
      frozen_at, frozen_cases, target, multilabel, shares, seed, pseudonymised, filters, deleted; \
      in a list by ids also matching_cases; with a card also cases, persons, files, slices, \
      classes, dropped, present_digest, counts, left_out, shortcuts, joined_persons, \
      moved_persons, crossing_persons, unembedded_cases, warnings. Before it, 'cases' and 'get' \
      have a line {"type":"case"} for each case with number, id, split, person, targets, files, \
      labels, file_labels, painting, classes, slices, format, compressed, modality, device, \
      site, year, and lacks_targets if further diagnoses of the case stay at the site.

      Exit codes: 0; 1 some files were not fetched; 66 no such set, or no case selected; 77 not \
      permitted.
      """)

  enum Action: String, CaseIterable, ExpressibleByArgument {
    case list, freeze, show, cases, get, delete
  }

  @Argument(help: "What to do.") var action = Action.list
  @Argument(help: ArgumentHelp("The set, then ids of any level.", valueName: "name-or-id"))
  var words: [String] = []
  @Option(help: ArgumentHelp("The label to stratify by (default: diagnosis).", valueName: "key"))
  var target: String?
  @Option(
    help: ArgumentHelp("Train, validation and test (default: 70,15,15).", valueName: "percentages"))
  var split: String?
  @Option(help: ArgumentHelp("Gives a new name another split.", valueName: "number"))
  var seed: UInt32?
  @Flag(help: "Freeze the form without names, which researchers can read. Later versions keep it.")
  var pseudonymised = false
  @Option(
    name: [.customShort("o"), .customLong("output")],
    help: ArgumentHelp("The folder for 'get'.", valueName: "folder"))
  var folder: String?
  @OptionGroup var confirmation: Confirmation
  @OptionGroup(title: FilterOptions.title) var filters: FilterOptions
  @OptionGroup var connection: ConnectionOptions

  private var typedIDs: ArraySlice<String> { words.dropFirst(action == .list ? 0 : 1) }

  func validate() throws {
    func require(_ holds: Bool, _ text: @autoclosure () -> String) throws {
      if !holds { throw ValidationError(text()) }
    }
    try require(action == .list || !words.isEmpty, "name the data set")
    try require(
      [.list, .freeze].contains(action) || words.count == 1 && filters.isEmpty,
      "'\(action)' takes only the name of a data set")
    try require(
      action == .freeze || target == nil && split == nil && seed == nil && !pseudonymised,
      "--target, --split, --seed and --pseudonymised belong to 'freeze'")
    try require(target?.isEmpty != true, "--target has an empty value")
    try require(
      (action == .get) == (folder?.isEmpty == false), "'get' and --output belong together")
    let filter = try filters.filter()
    try require(
      action != .list || filter == SeriesFilter(patients: filter.patients),
      "'list' takes only ids and --patient")
    for word in typedIDs {
      try require(IDPrefix(word) != nil, "'\(printable(word))' is no id of 12 to 32 digits")
    }
    do {
      if action == .freeze { _ = try Dataset.name(from: words[0]) }
      _ = try split.map(Dataset.shares(from:))
    } catch { throw ValidationError(RPCError(answering: error).message) }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let site = try await connection.site(.imageUser, output)
    let sheet = DatasetSheet(output: output)
    switch action {
    case .list: try await list(at: site, sheet)
    case .freeze: try await freeze(at: site, sheet)
    case .get: return try await get(from: site, sheet)
    case .show, .cases:
      var table = DatasetSheet.caseTable
      let reading = DatasetReading(reference: words[0], withCases: action == .cases)
      let (set, card) = try await during("reading the data set") {
        try await site.dataset(reading) { for one in $0 { sheet.add(one, to: &table) } }
      }
      if action == .cases { output.print(table) }
      sheet.show(set, card ?? DatasetCard(), isBrief: action == .cases)
    case .delete:
      try confirmation.ask("delete \(printable(words[0])) and its split for good", output)
      let set = try await during("deleting the data set") { try await site.deleteDataset(words[0]) }
      output.emit(set.json)
      output.print(
        "\(set.reference) is deleted; the removed files that only it has kept will expire")
    }
    return .success
  }

  private func ids(at site: Site) async throws -> [[UInt8]] {
    var ids: [[UInt8]] = []
    for prefix in typedIDs.compactMap({ IDPrefix($0) }) {
      ids.append(
        try await during("looking up \(prefix.digits)") {
          try await IDCompletion(site, at: .imageUser)(prefix)
        })
    }
    return ids
  }

  private func list(at site: Site, _ sheet: DatasetSheet) async throws {
    var subjects = try await ids(at: site)
    // The owner also knows patients who are withheld, merged, or have only removed files.
    let asksOwner = [.officer, .uploader].contains(where: site.person.roles.contains)
    let merged = subjects.filter { asksOwner && Subject($0)?.level == .patient }.map(\.hex)
    for name in try filters.filter().patients + merged {
      subjects += try await during("looking up the patient") { try await find(name, at: site) }
    }
    let reply = try await during("listing the data sets") { try await site.datasets(of: subjects) }
    sheet.list(reply, ofSubjects: !subjects.isEmpty)
  }

  /// Returns the patients with this name, and files that named them before a correction.
  private func find(_ name: String, at site: Site) async throws -> [[UInt8]] {
    var targets = [SubjectTarget(name: .patient(name))]
    var patients: [[UInt8]] = []
    var failure: RPCError?
    do { patients = try await site.patients.find(name).map(\.patientID) } catch let error
      as RPCError where error.reason == .notStored
    {
      failure = error
    }
    // An officer may ask the owner only about ids.
    if !site.person.roles.contains(.uploader) { targets = patients.map { .init(name: .id($0)) } }
    var former: [[UInt8]] = []
    for target in targets {
      let reply = try? await site.subjectsToErase(for: target)
      former += reply?.erasedPatients.flatMap(\.formerFiles) ?? []
    }
    if let failure, former.isEmpty { throw failure }
    // The files of a series follow each other, and any one of them stands for it.
    let step = former.count / (RowLimits.targets / 2) + 1
    return patients + stride(from: 0, to: former.count, by: step).map { former[$0] }
  }

  private func freeze(at site: Site, _ sheet: DatasetSheet) async throws {
    let plan = DatasetPlan(
      name: words[0], target: target ?? "", shares: try split.map(Dataset.shares(from:)) ?? [],
      seed: seed ?? 0, pseudonymised: pseudonymised)
    let named = try await ids(at: site)
    let (set, card) = try await during("freezing the data set") {
      try await site.freeze(plan, filter: filters.filter(), ids: named)
    }
    sheet.show(set, card, isBrief: false)
    _ = try await filters.remarkOnApart(at: site, sheet.output)
  }

  /// Writes the files as PART/SERIES/NUMBER-FILE, and then their lines into `cases.jsonl`.
  private func get(from site: Site, _ sheet: DatasetSheet) async throws -> ExitStatus {
    let folder = folder ?? ""
    // Files of an earlier call may belong to someone who has dropped out since.
    guard try !Runtime.disk.exists(folder) || Runtime.disk.names(in: folder).isEmpty else {
      throw CommandFailure(
        .inputOutput, "\(printable(folder)) is not empty", advice: "choose a new folder",
        code: "FILE_EXISTS")
    }
    var cases: [DatasetCase] = []
    let (set, card) = try await during("reading the data set") {
      try await site.dataset(DatasetReading(reference: words[0], withCases: true)) { cases += $0 }
    }
    var files: [(id: FileID?, path: String)] = []
    try Runtime.disk.createDirectories(folder, mode: 0o700)
    for one in cases {
      let parent = "\(folder)/\(one.split.name)/\(one.seriesID.hex)"
      try Runtime.disk.createDirectories(parent, mode: 0o700)
      for (at, id) in one.fileIDs.enumerated() {
        let name = String("0000\(at)".suffix(5)) + "-\(id)"
        files.append((id, "\(parent)/\(name).\(ExportManifest.ending(of: one.format))"))
      }
    }
    var failures: [CommandFailure] = []
    let progress = ProgressLine(sheet.output)
    defer { progress.end() }
    try await site.reading(frozen: set.pseudonymised).download(files) { at, result in
      if case .failure(let failure) = result { failures.append(failure) }
      progress.show("\(at + 1) of \(files.count) files")
    }
    progress.end()
    guard failures.isEmpty else {
      sheet.output.fail(items: failures)
      return .someFailed
    }
    // Readers of NIfTI know a compressed file only by its name.
    for file in files where file.path.hasSuffix(".nii") {
      let start = try Runtime.disk.open(file.path, mode: .readOnly).read(at: 0, count: 2)
      if start == [0x1F, 0x8B] { try Runtime.disk.rename(file.path, to: file.path + ".gz") }
    }
    let lines = cases.map(\.json) + [set.json(with: card ?? DatasetCard())]
    try Runtime.disk.write(
      Array(lines.map { $0.line + "\n" }.joined().utf8), to: "\(folder)/cases.jsonl")
    for one in cases { sheet.output.emit(one.json) }
    sheet.show(set, card ?? DatasetCard(), isBrief: true)
    return .success
  }
}
