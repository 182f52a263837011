import Base
import Dicom
import Keys
import Messages
import PictureReading
import RPC
import SiteMessages
import SiteRules

/// Has the confined reader look at the pixels of stored files of the own site.
package struct PixelExaminer: Sendable {
  /// Looks at the files that `next` returns, and returns a finding for each.
  package typealias Look =
    @Sendable (_ next: () async throws -> [UInt8]?) async throws -> [PixelFinding]

  /// What a check of some files of one series has given.
  package struct Result: Sendable {
    /// The findings. A file whose shadows cannot be read now has none.
    package var files: [FileFinding] = []
    package var device: ReviewDevice?
  }

  private let naming: SiteNaming
  private let keys: KeySource
  private let master: ServiceClient
  private let recent: RecentFiles?
  private let look: Look
  private let seesText: Bool

  /// - Parameters:
  ///   - recent: the files that need not be fetched.
  ///   - seesText: whether `look` has a text detector.
  package init(
    naming: SiteNaming, keys: KeySource, master: ServiceClient, recent: RecentFiles? = nil,
    seesText: Bool, look: @escaping Look
  ) {
    self.naming = naming
    self.recent = recent
    self.keys = keys
    self.master = master
    self.seesText = seesText
    self.look = look
  }

  /// Returns the function that runs a ``PixelCheck``.
  package static func look(by readers: ReaderPool, with detector: TextDetector?) -> Look {
    { next in
      var check = PixelCheck(readers: readers, detector: detector)
      while let file = try await next() { try await check.add(file) }
      return try await check.finish()
    }
  }

  /// Checks files of one series, in the given order. Throws if the masters or the readers fail.
  ///
  /// - Parameter progress: is called for each file that was fetched.
  package func examine(_ ids: [FileID], progress: () -> Void = {}) async throws -> Result {
    var result = Result()
    if ids.isEmpty { return result }
    var rest = ids[...]
    var fetched: ArraySlice<Fetched> = []
    var given: [(finding: FileFinding, declaresText: Bool)] = []
    let seen = try await look {
      while true {
        while fetched.isEmpty, !rest.isEmpty { fetched = try await fetch(from: &rest)[...] }
        guard let file = fetched.popFirst() else { return nil }
        progress()
        result.device = result.device ?? file.device
        guard let bytes = file.bytes else {
          result.files.append(file.finding)
          continue
        }
        given.append((file.finding, file.declaresText))
        return bytes
      }
    }
    guard seen.count == given.count else {
      throw RPCError(.internalError, "the reader has not answered for all files")
    }
    for (file, pixels) in zip(given, seen) {
      var finding = file.finding
      finding.isHead = finding.isHead || pixels.isHead
      // Text that a file declares, and that the detector misses, must not leave.
      finding.isDocument =
        pixels.isDocument || seesText && file.declaresText && pixels.boxes.isEmpty
      finding.setFound(pixels.boxes)
      if seesText { finding.failure = "" }
      if let why = pixels.unchecked {
        finding.failure = why.isEmpty ? "unknown" : why.shortened(toBytes: 120)
        finding.isDocument = false
      }
      result.files.append(finding)
    }
    return result
  }

  private struct Fetched: Sendable {
    var finding: FileFinding
    let device: ReviewDevice?
    let declaresText: Bool
    /// The form that leaves the site, or nil if the file is not looked at.
    var bytes: [UInt8]?

    init(
      _ id: FileID, _ metadata: FileMetadata, header: DataSet?, pixels: [UInt8],
      bytes: [UInt8]? = nil
    ) {
      finding = FileFinding(of: id, metadata, header: header)
      finding.pixels = pixels
      device = ReviewDevice(of: metadata, header: header)
      declaresText = header?.string(DicomTag(0x0028, 0x0301, .cs))?.uppercased() == "YES"
      self.bytes = bytes
    }
  }

  /// Fetches the first files, and takes them from `rest`. Skips a file that cannot be read.
  private func fetch(from rest: inout ArraySlice<FileID>) async throws -> [Fetched] {
    if let id = rest.first, let file = recent?.file(id, for: .pixelCheck) {
      rest = rest.dropFirst()
      let pixels = naming.token(ofPixels: file.identity)
      return try await compute {
        [Fetched(id, file.metadata, header: file.attributes, pixels: pixels, bytes: file.shared)]
      }
    }
    let others = rest.prefix(FetchBatch.maximumFiles).dropFirst()
    let count = 1 + others.prefix { recent?.contains($0) != true }.count
    let ids = rest.prefix(count).map(\.bytes)
    let context = CallContext.background(seconds: 600)
    do {
      let files = try await context.retrying(attempts: 3) { try await fetch(ids, context) }
      rest = rest.dropFirst(files.count)
      return files.compactMap { $0 }
    } catch let error as RPCError
      where error.reason == .notEnoughShadows || [.notFound, .dataLoss].contains(error.code)
    {
      rest = rest.dropFirst()
      return []
    }
  }

  /// Makes one call, which answers for at least the first file. A damaged file gives nil.
  private func fetch(_ ids: [[UInt8]], _ context: CallContext) async throws -> [Fetched?] {
    let call = try await master.open(MasterCloudMethods.fetchFiles, CallOptions(within: context))
    try await call.sendLast(FetchFilesRequest(fileIDs: ids))
    let records = try await call.receiveMessage()?.records ?? []
    let named = records.flatMap(\.files).map(\.fileID)
    guard !named.isEmpty, ids.starts(with: named) else {
      throw RPCError(.internalError, "the master has sent other files")
    }
    var files: [Fetched?] = []
    for record in records {
      let view = try? await CaseView(record, keys: keys)
      for file in record.files {
        let sealed =
          try await file.sealedBytes <= FetchBatch.contentBytes
          ? call.receiveBulk(count: file.sealedBytes, maximum: .max) : nil
        do {
          guard let view else { throw PipelineError.malformedRecord("it does not open") }
          files.append(try await open(view.open(file), sealed, in: view.id, context))
        } catch is PipelineError { files.append(nil) }
      }
    }
    return files
  }

  private func open(
    _ file: OpenedFile, _ sealed: [UInt8]?, in object: ObjectID, _ context: CallContext
  ) async throws -> Fetched {
    let source = MasterReads(leader: master).source(of: file.id, in: object) { context }
    let header = try await file.attributes(from: source)
    var fetched = Fetched(
      file.id, file.metadata, header: header, pixels: naming.token(ofPixels: file.identity))
    guard file.description.shared.fileBytes <= OpenedFile.maximumCheckedBytes else {
      fetched.finding.failure = "the file is too large"
      return fetched
    }
    let whole = if let sealed { sealed } else { try await file.sealedContent(from: source) }
    let shared = try await compute { try file.sharedContent(whole) }
    // No check can read such a form, but its receiver could put the true rows together again.
    if header?.lacksStatedSubsampling() == true,
      StoredPixels((try? DicomObject(shared))?.dataSet ?? DataSet())?.photometric == "YBR_FULL_422"
    {
      fetched.finding.failure =
        "an earlier version has cut its pseudonymised form; upload a copy that says YBR_FULL"
      return fetched
    }
    fetched.bytes = shared
    return fetched
  }
}

extension OpenedFile {
  /// The size of the largest file that is checked or painted. Both need it in memory.
  package static let maximumCheckedBytes: UInt64 = 512 << 20

  /// Reads the attributes of the file without its pixels. Returns nil if it is no DICOM file.
  fileprivate func attributes(from source: @escaping SealedSource) async throws -> DataSet? {
    guard metadata.dicom != nil else { return nil }
    let start = try await header(permit: custodyPermit, from: source)
    return try await compute(sizeBytes: 16 * start.count) {
      (try? DicomObject(prefix: start))?.dataSet
    }
  }

  /// Decrypts and verifies the form of the file that other sites get.
  fileprivate func sharedContent(_ sealed: [UInt8]) throws(PipelineError) -> [UInt8] {
    var file = try storedContent(sealed)
    file.removeLast(min(file.count, Int(description.shared.attachedBytes)))
    guard sha256(file) == description.shared.fileDigest else { throw .digestMismatch }
    return file
  }
}
