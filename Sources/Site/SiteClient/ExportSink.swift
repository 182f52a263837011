import Base
import Cases
import Messages
import RPC
import SiteMessages

/// The destination of an export, such as a folder or a ZIP file.
package protocol ExportSink {
  /// Fetches the files from `site`, and writes them. Returns the outcome for each. Throws if
  /// further files would fail too.
  mutating func write(_ files: [ExportedFile], from site: Site) async throws -> [ExportOutcome]

  /// Writes the tables, after all files.
  ///
  /// - Parameter omissions: nil for an export of originals that lacks nothing, and has no damage.
  mutating func finish(manifest: [UInt8], omissions: [UInt8]?) async throws

  /// Passes on what a person must know about the manifest, if the destination can.
  func remark(_ text: String)
}

extension ExportSink {
  package func remark(_ text: String) {}
}

/// A file of an export, with its relative path.
package struct ExportedFile: Sendable {
  package let entry: FileEntry
  package let path: String
}

/// What has become of one file of an export.
package enum ExportOutcome: Sendable {
  /// The file was written, as this header has announced it.
  case written(GetFileHeader)
  case missing(problem: String)
}

/// The tables of an export while it is written.
private struct Tables {
  var manifest: ExportManifest
  var omissions = OmissionTable()
  /// The number of series that have left without one of their diagnoses.
  var lostDiagnoses = 0
  /// The ids of the written files that were damaged when they were stored.
  var damaged: [[UInt8]] = []

  mutating func noteLostDiagnoses(of page: [Export.Part], _ files: [FileEntry]) {
    let bySeries = Dictionary(grouping: files, by: \.seriesID)
    for part in page where part.diagnoses > 0 {
      guard let written = bySeries[part.series] else { continue }
      let counts = written.map { $0.metadata?.labels.values(of: Label.diagnosis).count ?? 0 }
      guard counts.allSatisfy({ $0 < part.diagnoses }) else { continue }
      omissions.add(lostDiagnosisOf: part.series, files: written.count)
      lostDiagnoses += 1
    }
  }
}

extension Export {
  /// The size limit of a server's manifest, which stays in memory until the end.
  private static let maximumManifestBytes = 128 << 20

  /// Writes the files and their manifest.
  ///
  /// - Returns: the ids of the series and files that are no longer available since the plan was
  ///   made. The manifest names them too.
  @discardableResult
  package func write(to sink: inout some ExportSink, from caller: Site) async throws -> [[UInt8]] {
    let site = caller.with(purpose: purpose)
    var tables = Tables(manifest: ExportManifest(entries: entries))
    for omission in withheld + notPseudonymised { tables.omissions.add(omission) }
    var gone: [[UInt8]] = []
    try await Self.write(described, to: &sink, &tables, site)
    for page in pages {
      guard !site.isServer || tables.manifest.bytes.count <= Self.maximumManifestBytes else {
        throw TooWide(description: "The labels are too long for one export.")
      }
      let (files, missing) = try await Self.files(of: page, at: site)
      try await Self.write(files, to: &sink, &tables, site)
      if isPseudonymised { tables.noteLostDiagnoses(of: page, files.map(\.file)) }
      for id in missing {
        try site.requireCurrent()
        let row = CaseSummary(SeriesEntry(central: FileEntry(fileID: id)))
        tables.manifest.add(row.file, in: row, path: "", problem: "This is no longer available.")
        let files = page.first { $0.id == id && $0.named == nil }?.files ?? 1
        tables.omissions.add(Omission(files: files))
      }
      gone += missing
    }
    let hasTable = isPseudonymised || !tables.omissions.isEmpty
    try await sink.finish(
      manifest: tables.manifest.bytes, omissions: hasTable ? tables.omissions.bytes : nil)
    for text in tables.manifest.remarks { sink.remark(text) }
    if !tables.damaged.isEmpty {
      sink.remark(
        "the archive got \(SubjectLevel.file.text(count: tables.damaged.count)) damaged"
          + " (\(ExportManifest.names(ofLeftOut: tables.damaged))); see \(OmissionTable.fileName)")
    }
    if tables.lostDiagnoses > 0 {
      sink.remark(
        "left out: a diagnosis of \(tables.lostDiagnoses) series; 'sfmedir admin review' lists"
          + " those that wait for an approval")
    }
    return gone
  }

  /// Returns the relative paths at which ``write(to:from:)`` would put the files now.
  package func paths(at caller: Site) async throws -> Set<String> {
    var manifest = ExportManifest()
    var paths = Set(described.map { manifest.path(of: $0.file, in: $0.row) })
    for page in pages {
      for (row, file) in try await Self.files(of: page, at: caller.with(purpose: purpose)).files {
        paths.insert(manifest.path(of: file, in: row))
      }
    }
    return paths
  }

  private static func write(
    _ files: [(row: CaseSummary, file: FileEntry)], to sink: inout some ExportSink,
    _ tables: inout Tables, _ site: Site
  ) async throws {
    if files.isEmpty { return }
    let placed = files.map {
      ExportedFile(entry: $0.file, path: tables.manifest.path(of: $0.file, in: $0.row))
    }
    for (index, outcome) in try await sink.write(placed, from: site).enumerated() {
      var file = files[index].file
      // Without its metadata, the manifest cannot state the digest that an import needs.
      var problem = file.metadata == nil ? file.problem : ""
      // A list has no digest of a file that may be painted.
      if case .written(let header) = outcome,
        header.isPainted || file.metadata?.fileDigest.isEmpty == true
      {
        file.metadata?.fileDigest = header.metadata?.fileDigest ?? []
      }
      switch outcome {
      case .missing(let why):
        problem = why
        tables.omissions.add(failed: file)
      case .written(let header) where header.isPainted:
        tables.omissions.add(painted: file, at: placed[index].path)
      case .written(let header) where header.metadata?.damage.isEmpty == false:
        tables.damaged.append(file.fileID)
        tables.omissions.add(damaged: file, at: placed[index].path)
      case .written: break
      }
      tables.manifest.add(file, in: files[index].row, path: placed[index].path, problem: problem)
    }
  }

  /// Lists the chosen files of some series, and returns the ids of what is not listed any more.
  static func files(of page: [Part], at site: Site) async throws -> (
    files: [(row: CaseSummary, file: FileEntry)], missing: [[UInt8]]
  ) {
    let reply = try await site.list(
      ListSeriesRequest(withFiles: true, ids: page.map(\.id)), seconds: listingSeconds)
    var listed: [[UInt8]: (row: CaseSummary, files: [FileEntry])] = [:]
    var series: [UInt8] = []
    for item in reply.items {
      switch item.item {
      case .series(let entry):
        series = entry.central?.seriesKey ?? []
        listed[series] = (CaseSummary(entry), [])
      case .file(let file): listed[series]?.files.append(file)
      case nil: break
      }
    }
    var files: [(row: CaseSummary, file: FileEntry)] = []
    var missing: [[UInt8]] = []
    for part in page {
      guard let (row, all) = listed[part.series], !all.isEmpty else {
        missing += part.named?.sorted { $0.lexicographicallyPrecedes($1) } ?? [part.id]
        continue
      }
      files += all.filter { part.named?.contains($0.fileID) ?? true }.map { (row, $0) }
      missing += (part.named ?? []).subtracting(all.map(\.fileID))
        .sorted { $0.lexicographicallyPrecedes($1) }
    }
    return (files, missing)
  }
}

extension Omission {
  /// The ids of the patient, the study, the series and the file.
  package var subjectIDs: [[UInt8]] { [patientID, studyID, seriesID, fileID] }

  /// The id by which people find what is left out.
  package var shownID: [UInt8] { files == 1 && !fileID.isEmpty ? fileID : seriesID }
}

extension [Omission] {
  /// The number of files that are left out.
  package var files: UInt64 { reduce(0) { $0.addingClamped($1.files) } }

  /// Whether only a decision or a correction can admit the files, and no rule about pixels.
  package var areAboutPeople: Bool {
    allSatisfy { $0.reason == .inDoubt || $0.reason == .otherPerson }
  }

  /// A line for each of the ten most frequent causes, with the number of its files and their first
  /// ids. A last line counts the files with other causes.
  package var lines: [String] {
    let byCause: [String: [Omission]] = Dictionary(grouping: self, by: \.cause)
    let groups = byCause.sorted { first, second in
      if first.value.files == second.value.files { return first.key < second.key }
      return first.value.files > second.value.files
    }
    func text(_ omissions: [Omission]) -> String {
      SubjectLevel.file.text(count: Int(clamping: omissions.files))
    }
    var lines = groups.prefix(10).map { cause, group in
      let ids = group.map(\.shownID).filter { !$0.isEmpty }
      return "\(text(group)): \(cause)"
        + (ids.isEmpty ? "" : " (\(ExportManifest.names(ofLeftOut: ids)))")
    }
    if groups.count > 10 {
      lines.append("\(text(groups.dropFirst(10).flatMap(\.value))): other causes")
    }
    return lines
  }
}
