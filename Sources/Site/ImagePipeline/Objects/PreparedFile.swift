import Base
import Cases
import Dicom
import ImageCipher
import Imaging
import Messages
import PictureReading
import Similarity
import SiteMessages
import SiteRules

/// An uploaded file that is ready for encryption. It is split into the part that other sites may
/// get and the part for its own site.
public struct PreparedFile: Sendable {
  public let id: FileID
  /// The labels that were given with the file's upload.
  public let labels: [Label]
  /// The long reports of the file and of its labels. Their rows must be stored before the file.
  public private(set) var longReports: [LongReport] = []
  /// A keyed hash of the file's SOP Instance UID, by which masters find the file without learning
  /// the UID. It is nil if the file has no such UID.
  public private(set) var instanceToken: InstanceToken?
  /// The keyed hashes of the SOP Instance UIDs that this file withdraws from the archive. Only a
  /// DICOM rejection note (IHE IOCM) has any.
  public private(set) var rejectedInstances: [[UInt8]] = []
  public private(set) var statedIDs = StatedIDs()
  /// The file's values for the derived row of its series.
  public private(set) var attributes = DerivedAttributes(reading: nil)
  /// The rejected instances that must not return.
  private(set) var refusedInstances: [[UInt8]] = []
  /// The tokens of its Series Instance UID and its accession number.
  private(set) var tokens: [[UInt8]] = []
  /// What the shadows will hold, unless the file is spooled.
  var bytes: [UInt8]
  let spooled: SpooledFile?
  var description: PlainDescription
  /// The frames that searches may find.
  let pictures: [(frame: UInt32, description: PictureDescription?)]

  public var metadata: FileMetadata { description.metadata }
  public var identity: FileIdentity { description.identity ?? FileIdentity(metadata: metadata) }
  var salt: [UInt8] { spooled?.salt ?? identity.salt }
  /// Whether the file is a rejection note with the reason that the sender's retention has expired.
  public var declaresExpiry: Bool { !rejectedInstances.isEmpty && refusedInstances.isEmpty }
  public var memoryBytes: Int { bytes.count + description.remainder.count }

  /// The file's metadata, with the labels of its upload applied.
  public var labelledMetadata: FileMetadata {
    var labelled = metadata
    labelled.labels = metadata.labels.changed(by: labels)
    return labelled
  }

  /// A value that decides which files may share an object: files of a series may do so only if this
  /// value is equal for all of them. It is nil for a file that needs an object of its own: one
  /// without a Series Instance UID, one that is too large for memory, one with several frames, or a
  /// DICOM rejection note.
  public var kind: [UInt8]? {
    guard spooled == nil, metadata.frames <= 1, rejectedInstances.isEmpty,
      metadata.dicom?.seriesUid.isEmpty == false
    else { return nil }
    return labelledMetadata.common.encoded() + description.shared.common.encoded()
      + Array(statedIDs.issuer.utf8)
  }

  /// The file for other sites, without an attached remainder.
  var sharedFile: [UInt8] {
    let shared = description.shared
    return shared.attachedBytes == 0 ? bytes : Array(bytes.prefix(Int(shared.fileBytes)))
  }

  /// The shared file up to its pixels. Empty if that is too long for a description.
  var header: [UInt8] {
    guard metadata.dicom != nil else { return [] }
    let start = Array(bytes.prefix(16 << 10))
    return Array(start.prefix(DicomObject.headerBytes(of: start) ?? 0))
  }

  /// The most instances that one rejection note keeps out of the archive; a limit of the masters.
  private static let maximumRejected = 10_000

  /// Prepares an uploaded file for encryption: derives its id and metadata. This is CPU-bound, so
  /// do not call it on an event loop.
  ///
  /// - Parameters:
  ///   - file: the uploaded file.
  ///   - reading: the result of decoding the file with the job from ``IncomingFile/job(with:)``.
  ///   - naming: derives the ids and pseudonyms of the file's site.
  ///   - pseudonymises: whether to make a pseudonymised form of the file for other sites, if
  ///     possible.
  ///   - isSynthetic: whether to mark the file as one whose pixels need no check.
  public init(
    _ file: IncomingFile, _ reading: Reading, naming: SiteNaming, pseudonymises: Bool,
    isSynthetic: Bool = false
  ) throws(PipelineError) {
    // A reader must not decide whether a file is pseudonymised, so the format is detected here.
    let isLarge = file.spooled != nil
    guard let format = ImageFormat.sniffed(from: file.bytes),
      format == .dicom || isLarge || reading.failure == nil
    else { throw .undecodable(reading.failure ?? .crashed) }
    let dicom = format == .dicom ? try ParsedUpload(file, reading) : nil
    let sharing = UploadSharing(file, format, dicom, naming, pseudonymises: pseudonymises)
    let digests = sharing.digests(of: file)
    bytes = file.bytes
    description = PlainDescription(
      shared: FileMetadata(
        fileName: file.fileName, format: format.rawValue, frames: reading.frameCount,
        fileBytes: UInt64(file.file.byteCount), fileDigest: digests.original,
        frameSpacingMicrometres: reading.frameCount > 1 ? reading.frameSpacingMicrometres : 0))
    id = naming.fileID(fileDigest: digests.original)
    let stored = file.labels.storedForm(naming)
    labels = stored.labels
    longReports = stored.reports
    spooled = file.spooled
    pictures = reading.pictures.filter { $0.exclusion == nil }.map { ($0.frame, $0.description) }

    if let dicom { describe(dicom, reading, naming) }
    describePictures(reading)
    if !rejectedInstances.isEmpty {
      description.identity?.metadata?.noCase = FileMetadata.rejectionNote
    }
    switch sharing {
    case .original: break
    case .stays(let reason): keepAtSite(reason)
    case .form(let form):
      let ending = format == .dicom ? "dcm" : format.rawValue
      share(form, digest: digests.shared, named: "\(id).\(ending)")
    }
    if description.identity == nil {
      // The name of a picture often has the id of its patient.
      description.identity = identity
      description.shared.fileName = "\(id).\(format.rawValue)"
    }
    description.shared.isSynthetic = isSynthetic
    description.identity?.metadata?.isSynthetic = isSynthetic
    if !isLarge { description.identity?.bind(to: file.bytes) }
  }

  /// Prepares a stored file for being written into another object. This is CPU-bound,
  /// so do not call it on an event loop.
  ///
  /// - Parameters:
  ///   - sealed: the file's encrypted content.
  ///   - frames: the frames that searches find, if the file has several.
  public init(_ stored: OpenedFile, sealed: [UInt8], frames: [UInt32] = [], naming: SiteNaming)
    throws(PipelineError)
  {
    // A master could omit the remainder, which has a seal of its own.
    guard !stored.description.needsRemainder || !stored.description.remainder.isEmpty else {
      throw .malformedRecord("its remainder is missing")
    }
    id = stored.id
    labels = []
    spooled = nil

    bytes = try stored.storedContent(sealed)
    description = stored.description
    let found = stored.metadata.frames > 1 ? frames : [0]
    pictures = stored.metadata.noCase.isEmpty ? found.map { ($0, nil) } : []
    let dicom = stored.metadata.dicom ?? DicomAttributes()
    instanceToken = InstanceToken(naming.token(.instance, dicom.instanceUid))
    tokens = [naming.token(.series, dicom.seriesUid), naming.token(.accession, dicom.accession)]
      .filter { !$0.isEmpty }
  }

  private mutating func describePictures(_ reading: Reading) {
    let size = reading.pictures.last?.storedSize ?? (0, 0)
    let isCase = reading.pictures.contains { $0.exclusion == nil }
    let exclusion =
      isCase ? "" : (reading.exclusion ?? reading.pictures.first?.exclusion)?.description
    // A decoder's message may quote the file, so other sites do not get it.
    let noCase = exclusion ?? "it has no usable picture"
    description.shared.width = size.0
    description.shared.height = size.1
    description.shared.noCase = noCase
    description.identity?.metadata?.width = size.0
    description.identity?.metadata?.height = size.1
    description.identity?.metadata?.noCase = exclusion ?? reading.failure?.description ?? noCase
    guard let shown = reading.pictures.last?.size,
      shown.width != Int(size.0) || shown.height != Int(size.1)
    else { return }
    description.shared.displayWidth = UInt32(shown.width)
    description.shared.displayHeight = UInt32(shown.height)
    description.identity?.metadata?.displayWidth = UInt32(shown.width)
    description.identity?.metadata?.displayHeight = UInt32(shown.height)
  }

  private mutating func describe(_ dicom: ParsedUpload, _ reading: Reading, _ naming: SiteNaming) {
    let isLarge = spooled != nil
    let whole = dicom.whole
    let summary = dicom.summary
    description.shared.damage = dicom.damage ?? ""
    guard let object = dicom.object else { return }
    // The frames of a large file are not all decoded, so only the same file counts as a copy.
    let pixels = isLarge && reading.failure == nil ? metadata.fileDigest : reading.pixelDigest
    description.shared.dicom = DicomAttributes(summary)
    description.shared.formRules = Pseudonymiser.rules
    statedIDs = StatedIDs(object.dataSet)
    description.shared.places = SlicePlaces(of: object.dataSet)
    attributes = DerivedAttributes(reading: object.dataSet)
    description.shared.burntInText = dicom.mayShowText
    description.shared.mayShowFace = summary.isHead && (isLarge || summary.hasPixels)
    description.identity = FileIdentity(
      metadata: description.shared,
      contentDigest: pixels
        ?? (isLarge
          ? description.shared.fileDigest : sha256(Array(bytes[object.dataSetOffset...]))),
      // A damaged copy has lost something too.
      lossy: summary.isLossy || dicom.damage != nil
        || (pixels == nil && (whole == nil || summary.hasPixels)))
    instanceToken = InstanceToken(naming.token(.instance, summary.instanceUID))
    tokens = [
      naming.token(.series, summary.seriesUID), naming.token(.accession, summary.accession),
    ]
    .filter { !$0.isEmpty }
    if let note = whole?.rejectionNote {
      rejectedInstances = note.instanceUIDs.filter { $0 != summary.instanceUID }.map {
        naming.token(.instance, $0)
      }
      // IHE lets an instance return whose time of retention has expired.
      if note.reason != .retentionExpired {
        refusedInstances = Array(rejectedInstances.prefix(Self.maximumRejected))
      }
    } else if let whole, let report = whole.report(document: reading.document) {
      let label = Label(report: report, of: whole)
      let stored = [label].storedForm(naming)
      description.identity?.metadata?.labels = stored.labels
      longReports += stored.reports
    } else if whole == nil, DicomUID.mayHaveReport(summary.classUID),
      object.reportStatus == .preliminary
    {
      // The file is damaged or too large to read, but handovers must know that it is a draft.
      let unread = ReportRecord(status: .preliminary, isPartial: true)
      description.identity?.metadata?.labels = [Label(report: unread, of: object)]
    }
  }

  /// Whether the file is a structured report or a PDF with a report.
  package var hasReport: Bool { metadata.labels.contains(where: \.isTextOfFile) }

  /// Gives the file's report the status of format 2, so that a job reads it after the upgrade.
  package mutating func leaveReportForUpgrade() {
    guard let at = metadata.labels.firstIndex(where: \.isTextOfFile) else { return }
    description.identity?.metadata?.labels[at].edition?.status = .ofFile
  }

  /// Makes a form the file's content.
  ///
  /// - Parameter digest: the SHA-256 of the form.
  mutating func share(_ form: SharedForm, digest: [UInt8], named name: String) {
    let original = description.shared
    description.identity = description.identity ?? FileIdentity(metadata: original)
    bytes = form.file
    description.shared = FileMetadata(
      fileName: name, format: original.format, width: original.width, height: original.height,
      frames: original.frames, fileBytes: UInt64(bytes.count),
      fileDigest: digest, dicom: form.dicom,
      pseudonymised: true, burntInText: original.burntInText, noCase: original.noCase,
      mayShowFace: original.mayShowFace, places: form.places)
    description.shared.formRules = original.formRules
    description.shared.isSynthetic = original.isSynthetic
    description.shared.displayWidth = original.displayWidth
    description.shared.displayHeight = original.displayHeight
    if form.isOriginal { return }
    description.remainder = form.remainder
    guard form.remainder.count > PlainDescription.maximumRemainderBytes else { return }
    let attached = AttachedRemainder.seal(form.remainder, entropy: Runtime.entropy)
    bytes += attached.sealed
    description.remainder = attached.key
    description.shared.attachedBytes = UInt32(attached.sealed.count)
  }

  mutating func keepAtSite(_ reason: String) {
    description.shared.staysAtSite = reason
    description.identity?.metadata?.staysAtSite = reason
  }
}

extension FileIdentity {
  fileprivate mutating func bind(to original: [UInt8]) {
    saltSeed = Runtime.entropy.bytes(ObjectLimits.saltBytes)
    fileMac = mac(of: original)
  }

  /// Returns the GMAC of the original file. Each seed is random and belongs to one file, so the
  /// nonce can be fixed.
  func mac(of original: [UInt8]) -> [UInt8] {
    var key = hmacSHA256(key: saltSeed, parts: [Array("SFMedIR/original/1".utf8)])
    defer { zero(&key) }
    let mac = GMAC(key: key, nonce: Array(repeating: 0, count: AES256GCM.nonceBytes))
    original.withUnsafeBytes(mac.update)
    return mac.finalize()
  }

  /// The file's salt, derived from the seed and the original's digest. Masters let no rewrite
  /// change a salt, so it binds an owner to that digest.
  var salt: [UInt8] {
    let mac = hmacSHA256(key: saltSeed, parts: [metadata?.fileDigest ?? []])
    return Array(mac.prefix(ObjectLimits.saltBytes))
  }
}
