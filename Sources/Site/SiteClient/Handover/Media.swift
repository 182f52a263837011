import Base
import Cases
import Dicom
import Messages
import RPC
import SiteMessages

/// An export that is one ZIP file with pages for a browser. It is complete, or it fails.
package protocol BrowsableExport: Sendable {
  var plan: Export { get }
  /// A harmless name for the file.
  var name: String { get }

  /// Writes all entries and the end of the ZIP file.
  func write(to zip: ZipStream, from site: Site) async throws -> BrowsableCounts
}

/// What an export with pages has written.
package struct BrowsableCounts: Sendable {
  /// The ids of the exported files, and of their series, studies and patients.
  package var ids: Set<[UInt8]> = []
  package var pictures = 0
  /// The number of frames that could not be drawn.
  package var undrawn = 0
  /// The number of files that were damaged when they were stored.
  package var damaged = 0
  /// The number of files that are left out because they are not known to be final reports.
  package var drafts = 0
}

/// Studies as on a patient's CD: DICOM files with their DICOMDIR, and an index page with pictures
/// and reports (docs/reference/conformance.md#media).
package struct Media: BrowsableExport {
  package let plan: Export
  package var name: String { "medical-images" }
  /// Whether the index page ignores what staff have decided about the patient.
  package var namesAsInFiles = false

  /// The most files. Their descriptions and the DICOMDIR stay in memory until the end.
  package static let maximumFiles: UInt64 = 40_000
  private static let maximumDirectoryBytes = 128 << 20
  private static let filesPerCall = 500
  /// The most bytes of a file in which its records are looked for.
  private static let headerBytes = 16 << 20

  /// Plans the media. Throws if files with names are not all of one person.
  package init(
    _ selection: Export.Selection, pseudonymised: Bool = false, at site: Site,
    waiting: (UInt64) -> Void = { _ in }
  ) async throws {
    // A server never gets care.
    plan = try await Export(
      selection, pseudonymised: pseudonymised, purpose: site.isServer ? .browsing : .care,
      maximumFiles: Self.maximumFiles, at: site, waiting: waiting)
    if !plan.isPseudonymised { _ = try await series(at: site) }
  }

  /// Throws unless these series can be given to one recipient with their names.
  package static func check(_ series: [SeriesFiles]) throws(RPCError) {
    let centrals = series.map(\.row.file)
    let studies = Set(centrals.map(\.studyID))
    guard Set(centrals.map(\.patientID)).count <= 1,
      studies.count <= 1 || !Patients.areSeveral(PatientReport.all(of: series.map(\.row.series)))
    else {
      throw RPCError(
        .invalidArgument, "media are for one person, and these studies may be of several people")
    }
    for one in series {
      for file in one.files {
        guard file.metadata != nil, !file.isUnreadable else {
          throw RPCError(.notEnoughShadows, "the file \(file.fileID.hex) cannot be read")
        }
        try check(file)
      }
    }
  }

  /// Throws if the file's study is in doubt, or if the file names another person than its patient.
  package static func check(_ file: FileEntry) throws(RPCError) {
    if let doubt = file.doubts.first {
      throw RPCError(
        .invalidArgument,
        "the study \(file.studyID.hex) is in doubt: \(doubt.reason.clause); staff must decide that"
          + " first, with 'sfmedir patient show' or under Patients on the page")
    }
    guard file.misnaming == .unspecified else {
      throw RPCError(
        .invalidArgument,
        "the study \(file.studyID.hex) was assigned to another patient, and its files still name"
          + " the former one; have the PACS send corrected files first")
    }
  }

  private func series(at site: Site) async throws -> [SeriesFiles] {
    var series: [SeriesFiles] = []
    for page in plan.pages { series += try await plan.series(of: page, at: site) }
    guard !plan.isPseudonymised else { return series }
    if let lost = plan.withheld.first {
      throw RPCError(.dataLoss, "\(lost.shownID.hex) cannot be handed over: \(lost.cause)")
    }
    try Self.check(series)
    return series
  }

  package func write(to zip: ZipStream, from caller: Site) async throws -> BrowsableCounts {
    let site = caller.with(purpose: plan.purpose)
    var files = FileWriter(zip: zip, site: site)
    var page = StudyPage(
      pictureFailure: "The picture is not here. Unpack the whole ZIP file, and open it from there.")
    var counts = BrowsableCounts()
    let all = StudyPage.sorted(try await series(at: site))
    let reports = try await HandedReports.all(of: all, at: site)
    for (number, series) in all.enumerated() {
      files.study = series.row.dicom
      // A slow browser must hold little of the daemon's memory.
      let step = site.isServer ? 1 : Self.filesPerCall
      let own = reports[series.row.file.studyID]
      let given = series.files.filter { own?.leftOutFiles.contains($0.fileID) != true }
      counts.drafts += series.files.count - given.count
      for start in stride(from: 0, to: given.count, by: step) {
        try await files.add(Array(given[start...].prefix(step)))
      }
      let slides = series.slides
      let shown = StudyPage.shown(of: slides)
      let drawn = try await zip.addPictures(
        shown.map { $0.request(among: slides.count) }, in: "pictures/\(number + 1)", from: site
      ).compactMap { $0?.path }
      page.add(series.row, sources: drawn, of: slides.count, reports: own)
      counts.ids.formUnion(given.flatMap(\.subjectIDs))
      counts.pictures += drawn.count
      counts.undrawn += shown.count - drawn.count
    }
    counts.damaged = files.damagedFiles
    var omissions = files.omissions
    for omission in plan.withheld + plan.notPseudonymised { omissions.add(omission) }
    if !omissions.isEmpty { try await zip.add(omissions.bytes, named: OmissionTable.fileName) }
    if !files.directory.isEmpty {
      try await zip.add(files.directory.file(), named: MediaDirectory.fileName)
    }
    let index = page.bytes(originals: files.description, namesAsInFiles: namesAsInFiles)
    try await zip.add(index, named: "index.html")
    try await zip.finish()
    return counts
  }

  /// Copies the originals, and collects their DICOMDIR.
  private struct FileWriter {
    typealias Start = (header: GetFileHeader, bytes: [UInt8])

    let zip: ZipStream
    let site: Site
    /// The values of the study of the next files.
    var study = DicomAttributes()
    private(set) var directory = MediaDirectory()
    private(set) var omissions = OmissionTable()
    private(set) var damagedFiles = 0
    private var otherFiles = 0

    init(zip: ZipStream, site: Site) {
      self.zip = zip
      self.site = site
    }

    var description: Markup {
      let dicom: Markup = """
        Give your doctor the whole ZIP file or folder. Medical programs open the original files \
        through the file DICOMDIR.
        """
      let others: Markup = " The folder OTHER has original files that no DICOMDIR can list."
      let damaged: Markup = """
        <p class="problem">Files that were already damaged when the archive got them: \
        \(damagedFiles). They are in the folder OTHER.</p>
        """
      return """
        <p>\(dicom.only(if: !directory.isEmpty))\(others.only(if: otherFiles > damagedFiles))</p>
        \(damaged.only(if: damagedFiles > 0))
        """
    }

    mutating func add(_ files: [FileEntry]) async throws {
      let wanted = try files.map { file -> FileStream.File in
        let instance = Instance(file)
        let converts = instance.map {
          $0.isConvertible && !TransferSyntax.suitsMedia($0.dicom.transferSyntax)
        }
        return (try FileID(received: file.fileID), converts == true)
      }
      let stream = FileStream(wanted, from: site)
      for (file, (id, converts)) in Swift.zip(files, wanted) {
        try zip.proceed()
        let start: Start
        do { start = try await Self.start(ofNextIn: stream) } catch let error as RPCError {
          // Alone, the file gets its own error or another daemon.
          let stillConverts = converts && error.reason != .cannotConvert
          let single = FileStream([(id, stillConverts)], from: site)
          let again = try await Self.start(ofNextIn: single)
          try await copy(file, again, from: single, isConverted: stillConverts)
          await single.finish()
          continue
        }
        try await copy(file, start, from: stream, isConverted: converts)
      }
      await stream.finish()
    }

    /// Returns the keys of the study's record, or nil if the file states the same.
    private func studyValues(besides file: FileEntry) -> [DicomTag: String]? {
      func keys(_ dicom: DicomAttributes) -> [DicomTag: String] {
        [
          .studyDate: dicom.studyDate, .studyTime: dicom.studyTime, .studyID: dicom.studyID,
          .studyDescription: dicom.studyDescription, .accession: dicom.accession,
        ]
      }
      return file.metadata?.dicom.map(keys) == keys(study) ? nil : keys(study)
    }

    /// Moves on to the next file, and peeks at the attributes of a DICOM file.
    private static func start(ofNextIn stream: FileStream) async throws -> Start {
      let header = try await stream.next()
      guard header.metadata?.dicom != nil else { return (header, []) }
      if let bytes = try await stream.header(maximumBytes: Media.headerBytes) {
        return (header, bytes)
      }
      let bytes = try await stream.peek(Media.headerBytes)
      return (header, bytes)
    }

    private mutating func copy(
      _ file: FileEntry, _ peeked: Start, from stream: FileStream, isConverted: Bool
    ) async throws {
      let (header, start) = peeked
      var path: String?
      var newStart: (bytes: [UInt8], replaces: Int) = ([], 0)
      // A reader of media may give up at the first listed file that it cannot parse.
      let isDamaged = file.metadata?.damage.isEmpty == false
      if isDamaged { damagedFiles += 1 }
      if file.metadata?.dicom != nil, !isDamaged {
        if let object = try? DicomObject(prefix: start) {
          path = directory.add(
            object, ofPatient: file.patientID.hex, studyValues: studyValues(besides: file))
          if path != nil, let bytes = object.headerForMedia(replacingThatOf: start) {
            newStart = (bytes, object.dataSetOffset)
          }
        }
      }
      guard directory.byteCount <= Media.maximumDirectoryBytes else {
        throw TooWide(description: "The DICOMDIR is too large. Export fewer series.")
      }
      if path == nil { otherFiles += 1 }
      let name = ExportManifest.name(of: header.metadata, or: "file")
      let place = path ?? "OTHER/\(otherFiles)-\(name)"
      if header.isPainted { omissions.add(painted: file, at: place) }
      if isDamaged { omissions.add(damaged: file, at: place) }
      let sizeBytes = header.fileBytes - UInt64(newStart.replaces) + UInt64(newStart.bytes.count)
      try await zip.begin(place, sizeBytes: sizeBytes)
      if !newStart.bytes.isEmpty { try await zip.append(newStart.bytes) }
      let request = GetFileRequest(fileID: file.fileID, uncompressed: isConverted)
      try await relay(request, header, from: stream, after: newStart.replaces)
    }

    /// Appends a file without its first `skipped` bytes, and checks its digest.
    private func relay(
      _ request: GetFileRequest, _ header: GetFileHeader, from stream: FileStream,
      after skipped: Int
    ) async throws {
      let digest = RunningDigest()
      var readBytes = 0
      var isWriting = false
      func take(_ piece: ArraySlice<UInt8>) async throws {
        digest.update(Array(piece))
        let kept = piece.dropFirst(max(0, skipped - readBytes))
        readBytes += piece.count
        isWriting = true
        if !kept.isEmpty { try await zip.append(Array(kept)) }
        isWriting = false
      }
      do { try await stream.copy { try await take($0[...]) } } catch is RPCError where !isWriting {
        // The call has broken off. Alone, the file gets its own error or another daemon.
        var repeatedBytes = 0
        _ = try await site.download(request) { _, piece in
          let known = max(0, readBytes - repeatedBytes)
          repeatedBytes += piece.count
          try await take(piece.dropFirst(known))
        }
      }
      let stored = header.metadata?.fileDigest ?? []
      guard readBytes == header.fileBytes, stored.isEmpty || stored == digest.finish() else {
        throw RPCError(.dataLoss, "the file \(request.fileID.hex) was changed in transit")
      }
    }
  }
}
