import ArgumentParser
import Base
import ClusterClient
import ImagePipeline
import Messages
import RPC
import Terminal

struct ListCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "ls",
    abstract: "List the stored series, or find some by their data.",
    discussion: """
      The latest studies come first. A file that belongs to no DICOM series is a series of its \
      own. The id in a row is that of the central slice; 'query', 'get' and 'label' accept it. \
      Readers see all that their site may open, and uploaders what it has stored.

      EXAMPLE
        sfmedir ls --modality CT --text nodule
        sfmedir ls --label diagnosis=glioma --age 40-59
        sfmedir ls --patient 4711 --files
        sfmedir ls 0f3a5c81d2e1

      JSON: all series, each as a line {"type":"series"} with central_image_id, owner, \
      collections, files, slices, bytes, modality, plane, patient, labels, description, \
      body_part, age, sex, study_date, accession, study_uid, series_uid, and then a line \
      {"type":"image"} for each of its files with image_id, owner, file_name, format, width, \
      height, frames, file_bytes, file_sha256, modality, plane, patient, labels, sealed_bytes, \
      stored_at_milliseconds, collection, withheld, removed_at_milliseconds, and error if it \
      cannot be decrypted; dicom, pseudonymised, stays_at_site, damage and no_case if they apply; \
      at last one {"type":"summary"} with series, images, bytes.

      Exit codes: 0, also if no filter matches; 1 some records cannot be read; 66 an id is unknown.
      """)

  @Argument(help: "Show only the series of these images.") var ids: [IDPrefix] = []
  @Flag(help: "Show all series, not only the latest \(shownSeries).") var all = false
  @Flag(help: "Show a row for each file.") var files = false
  @Flag(help: "Show the accession numbers and the UIDs of studies and series.") var uids = false
  @Flag(help: "Show all 32 digits of the ids.") var fullIds = false
  @Flag(help: "List this owner's removed files, which can still be restored.") var removed = false
  @OptionGroup(title: FilterOptions.title) var filters: FilterOptions
  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var age: AgeOptions

  private static let shownSeries: UInt32 = 100

  func validate() throws {
    guard !removed || filters.isEmpty else { throw ValidationError("--removed takes no filters") }
    guard ids.isEmpty || (filters.isEmpty && !removed) else {
      throw ValidationError("ids exclude filters and --removed")
    }
    guard !uids || !(files || removed) else {
      throw ValidationError("--uids is for the list of series; --json has the UIDs of files")
    }
  }

  /// The rows of the table, and the sums of all that was listed.
  private struct Listed {
    var series: [SeriesEntry] = []
    var files: [FileEntry] = []
    var unreadable: [FileEntry] = []
    var unknownIDs: [[UInt8]] = []
    var (seriesCount, fileCount, bytes, hasMore) = (0, 0, UInt64(0), false)
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    // A site that only stores has no catalogue.
    let asksOwner =
      removed || (filters.isEmpty && ids.isEmpty && cluster.configuration.imageUser == nil)
    let listed = try await asksOwner ? listFiles(cluster, output) : listSeries(cluster, output)
    output.emit([
      "type": "summary", "series": JSONValue(listed.seriesCount),
      "images": JSONValue(listed.fileCount), "bytes": JSONValue(listed.bytes),
    ])
    let text = try filters.filter().text
    if !listed.files.isEmpty {
      output.print(Self.table(listed.files, fullIDs: fullIds))
    } else if !listed.series.isEmpty {
      output.print(Self.table(listed.series, searched: text, withUIDs: uids, fullIDs: fullIds))
    }
    if listed.fileCount == 0, !filters.isEmpty {
      output.print("no series matches all filters; leave one out, or see 'sfmedir ls --all'")
    } else {
      let series = asksOwner ? "" : "\(listed.seriesCount) series, "
      output.print(
        "\(series)\(Units.count(listed.fileCount, "file")), \(Units.bytes(listed.bytes))")
    }
    if listed.hasMore { output.remark("there are more series; add filters, or --all") }
    let status = Self.reportProblems(of: listed.unreadable, output)
    guard listed.unknownIDs.isEmpty else {
      throw CommandFailure(
        .notFound, "there is no image \(listed.unknownIDs.map(\.hex).joined(separator: ", "))",
        code: "NOT_FOUND")
    }
    return status
  }

  private func listFiles(_ cluster: ClusterConnection, _ output: Output) async throws -> Listed {
    var listed = Listed()
    let request = ListEntriesRequest(maximumAgeMilliseconds: age.milliseconds, removed: removed)
    try await cluster.remote(.imageOwner).listFiles(request) {
      for image in $0 {
        add(image, to: &listed, output)
        listed.fileCount += 1
        listed.bytes = listed.bytes.addingClamped(image.tags?.fileBytes ?? 0)
      }
    }
    return listed
  }

  private func listSeries(_ cluster: ClusterConnection, _ output: Output) async throws -> Listed {
    var request = ListSeriesRequest(
      filter: try filters.filter(), limit: all || outputOptions.json ? 0 : Self.shownSeries,
      withFiles: files || outputOptions.json, maximumAgeMilliseconds: age.milliseconds)
    let (user, timeouts) = (try cluster.remote(.imageUser), cluster.timeouts)
    let complete = IDCompletion(user, maximumAgeMilliseconds: age.milliseconds)
    for id in ids { request.fileIDs.append(try await complete(id).bytes) }
    // A complete list of a large archive takes minutes.
    let timeout = request.limit == 0 ? timeouts.transfer(sizeBytes: .max) : timeouts.small
    var listed = Listed()
    listed.unknownIDs = request.fileIDs
    try await user.stream(
      ImageUserMethods.listSeries, request, during: "listing the series", timeout: timeout
    ) { call in
      while let reply = try await call.receiveMessage() {
        listed.hasMore = reply.next != 0
        for item in reply.items.compactMap(\.item) {
          switch item {
          case .file(let image): add(image, to: &listed, output)
          case .series(let series): add(series, hasFiles: request.withFiles, to: &listed, output)
          }
        }
      }
    }
    return listed
  }

  private func add(_ image: FileEntry, to listed: inout Listed, _ output: Output) {
    output.emit(Self.line(of: image))
    if !outputOptions.json { listed.files.append(image) }
    if !image.problem.isEmpty { listed.unreadable.append(image) }
  }

  private func add(_ series: SeriesEntry, hasFiles: Bool, to listed: inout Listed, _ output: Output)
  {
    output.emit(ImageLine.line(of: series))
    listed.unknownIDs.removeAll { $0 == series.central?.fileID }
    listed.seriesCount += 1
    listed.fileCount += Int(UInt32(clamping: series.files))
    listed.bytes = listed.bytes.addingClamped(series.bytes)
    if hasFiles { return }
    listed.series.append(series)
    if let central = series.central, !central.problem.isEmpty { listed.unreadable.append(central) }
  }

  /// Reports the images whose records cannot be read or decrypted.
  static func reportProblems(of images: [FileEntry], _ output: Output) -> ExitStatus {
    var failures = images.filter { !$0.packIsUnreadable }.map { image in
      CommandFailure(
        .someFailed, "the record of \(image.fileID.hex) cannot be decrypted: \(image.problem)",
        advice: "if 'sfmedir status' reports missing keys, see the runbook keys-missing")
    }
    if case let count = images.count(where: \.packIsUnreadable), count > 0 {
      failures.append(
        CommandFailure(
          .someFailed,
          "the details of \(Units.count(count, "file")) are missing: too few shadows can be read",
          advice: "'sfmedir status' shows which slaves are away"))
    }
    output.fail(items: failures)
    return images.isEmpty ? .success : .someFailed
  }

  static func line(of image: FileEntry) -> JSONObject {
    var line: JSONObject = [
      "type": "image", "image_id": .string(image.fileID.hex), "owner": .string(image.owner),
    ]
    ImageLine.add(image.tags ?? FileMetadata(), to: &line)
    line["sealed_bytes"] = JSONValue(image.sealedBytes)
    line["stored_at_milliseconds"] = JSONValue(image.storedAtMilliseconds)
    line["collection"] = .string(image.collection)
    line["withheld"] = .bool(image.withheld)
    line["removed_at_milliseconds"] = JSONValue(image.removedAtMilliseconds)
    if !image.problem.isEmpty { line["error"] = .string(image.problem) }
    return line
  }

  static func table(
    _ series: [SeriesEntry], searched text: String, withUIDs: Bool, fullIDs: Bool = false
  ) -> Table {
    // Within a day the catalogue has no useful order.
    func order(_ entry: SeriesEntry) -> (Int, String, String, String) {
      let tags = entry.central?.tags ?? FileMetadata()
      return (
        -(Int(tags.dicom?.studyDate.prefix(8) ?? "") ?? 0), tags.shownPatient,
        tags.dicom?.studyUid ?? "",
        ImageLine.description(tags)
      )
    }
    var table = Table([
      .init("id"), .init("date"), .init("modality"), .init("patient"), .init("series"),
      .init("slices", .right), .init("collection"), .init("accession"), .init("study UID"),
      .init("series UID"), .init("labels", isCut: true),
    ])
    for (_, entry) in series.map({ (order($0), $0) }).sorted(by: { $0.0 < $1.0 }) {
      let (image, tags) = (entry.central ?? FileEntry(), entry.central?.tags ?? FileMetadata())
      let names = (withUIDs ? tags.dicom : nil) ?? DicomAttributes()
      table.add([
        fullIDs ? image.fileID.hex : image.fileID.shortID, ImageLine.date(tags),
        ImageLine.kind(tags), ImageLine.patient(tags),
        shortened(ImageLine.description(tags, files: entry.files), to: 32),
        entry.slices > 0 ? "\(entry.slices)" : "-",
        place(of: image, in: entry.collections), names.accession, names.studyUid, names.seriesUid,
        ImageLine.labels(entry.labels, searched: text),
      ])
    }
    return table.withoutEmptyColumns
  }

  static func table(_ images: [FileEntry], fullIDs: Bool = false) -> Table {
    let areRemoved = images.contains { $0.removedAtMilliseconds > 0 }
    var table = Table([
      .init("id"), .init("file"), .init("modality"), .init("patient"), .init("size", .right),
      .init("collection"), .init(areRemoved ? "removed" : "stored"), .init("labels", isCut: true),
    ])
    for image in images {
      let tags = image.tags ?? FileMetadata()
      table.add([
        fullIDs ? image.fileID.hex : image.fileID.shortID, shortened(tags.fileName, to: 32),
        ImageLine.kind(tags),
        ImageLine.patient(tags), Units.bytes(tags.fileBytes),
        place(of: image, in: [image.collection]),
        Units.time(
          milliseconds: areRemoved ? image.removedAtMilliseconds : image.storedAtMilliseconds),
        (tags.noCase.isEmpty ? "" : "(no case: \(tags.noCase)) ") + tags.labels.text,
      ])
    }
    return table.withoutEmptyColumns
  }

  /// A series with files in several collections may be withheld only in part.
  private static func place(of image: FileEntry, in collections: [String]) -> String {
    image.withheld && collections.count == 1
      ? "(withheld)" : "\(image.owner):\(collections.joined(separator: ","))"
  }
}
