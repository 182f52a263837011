import Base
import Cases
import Dicom
import Glibc
import ImageCipher
import Imaging
import Messages
import PictureReading
import Similarity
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
    bytes = file.bytes
    description = PlainDescription(
      shared: FileMetadata(
        fileName: file.fileName, format: format.rawValue, frames: reading.frameCount,
        fileBytes: UInt64(file.file.byteCount), fileDigest: file.digest,
        frameSpacingMicrometres: reading.frameCount > 1 ? reading.frameSpacingMicrometres : 0))
    id = naming.fileID(fileDigest: file.digest)
    let stored = file.labels.storedForm(naming)
    labels = stored.labels
    longReports = stored.reports
    spooled = file.spooled
    pictures = reading.pictures.filter { $0.exclusion == nil }.map { ($0.frame, $0.description) }

    if format == .dicom { try describeDicom(file, reading, naming) }
    describePictures(reading)
    if !rejectedInstances.isEmpty {
      description.identity?.metadata?.noCase = FileMetadata.rejectionNote
    }
    if ![.png, .jpeg, .dicom].contains(format) {
      keepAtSite("its header may name the patient, and a volume may show a face")
    } else if !description.metadata.damage.isEmpty {
      keepAtSite("it is damaged: \(description.metadata.damage)")
    } else if pseudonymises, isLarge {
      keepAtSite("it is too large to be pseudonymised")
    } else if pseudonymises {
      do throws(StaysAtSite) {
        let form = try format == .dicom ? pseudonymised(naming) : cleaned(file.labels)
        try share(form, named: "\(id).\(format == .dicom ? "dcm" : format.rawValue)")
      } catch { keepAtSite("\(error)") }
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

  private mutating func describeDicom(
    _ file: IncomingFile, _ reading: Reading, _ naming: SiteNaming
  )
    throws(PipelineError)
  {
    let isLarge = file.spooled != nil
    var whole = DicomObject?.none
    var damage = file.spooled?.damage
    do { whole = isLarge ? nil : try DicomObject(bytes) } catch { damage = "\(error)" }
    damage = damage ?? whole?.damage ?? (reading.isDamaged ? reading.failure?.description : nil)
    description.shared.damage = damage ?? ""
    guard let object = whole ?? (try? DicomObject(prefix: bytes)) else { return }
    guard !object.dataSet.isAnswer else { throw .ownAnswer }
    // The frames of a large file are not all decoded, so only the same file counts as a copy.
    let pixels = isLarge && reading.failure == nil ? file.digest : reading.pixelDigest
    let summary = object.summary
    if let refusal = summary.uidRefusal { throw .unusableUID(refusal) }
    description.shared.dicom = DicomAttributes(summary)
    description.shared.formRules = Pseudonymiser.rules
    statedIDs = StatedIDs(object.dataSet)
    description.shared.places = SlicePlaces(of: object.dataSet)
    attributes = DerivedAttributes(reading: object.dataSet)
    description.shared.burntInText = object.mayShowText
    description.shared.mayShowFace = summary.isHead && (isLarge || summary.hasPixels)
    description.identity = FileIdentity(
      metadata: description.shared,
      contentDigest: pixels
        ?? (isLarge
          ? description.shared.fileDigest : sha256(Array(bytes[object.dataSetOffset...]))),
      // A damaged copy has lost something too.
      lossy: summary.isLossy || damage != nil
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
    } else if let text = whole?.reportText ?? reading.documentText {
      let label = Label(
        textOfFile: text, instanceUID: summary.instanceUID, predecessors: whole?.predecessors ?? [])
      let stored = [label].storedForm(naming)
      description.identity?.metadata?.labels = stored.labels
      longReports += stored.reports
    }
  }

  /// Whether the file is a report whose text needs rows of its own.
  public var hasLongText: Bool { longReports.contains(where: \.label.isTextOfFile) }

  /// Keeps only as much of the file's own text as a cluster at level 1 can store.
  public mutating func cutText() {
    guard let at = longReports.firstIndex(where: \.label.isTextOfFile) else { return }
    let label = longReports.remove(at: at).cutLabel
    description.identity?.metadata?.labels = [label]
  }

  /// What other sites get, and what rebuilds the original from it.
  typealias SharedForm = (
    file: [UInt8], remainder: [UInt8], dicom: DicomAttributes?, places: SlicePlaces?
  )

  /// Pseudonymises a DICOM file. That includes pictures that may show text, so that a later rule
  /// can share them.
  func pseudonymised(_ naming: SiteNaming, namesake: [UInt8] = []) throws(StaysAtSite) -> SharedForm
  {
    let risks = description.shared.burntInText ? BurnedInRisk.allCases : []
    let result = try naming.pseudonymiser(allowing: Set(risks), namesake: namesake)
      .pseudonymise(bytes)
    // The places have the Acquisition Number, which can be a true date.
    let places = SlicePlaces(of: result.attributes)
    return (result.file, result.remainder, DicomAttributes(result.summary), places)
  }

  private func cleaned(_ labels: [Label]) throws(StaysAtSite) -> SharedForm {
    guard let clean = CleanPicture(bytes), case let isSame = clean.file == bytes,
      let remainder = isSame ? [] : clean.remainder(of: bytes)
    else { throw .unknownEncoding }
    guard !PatientValues(id: labels[Label.patient] ?? "").occur(in: clean.file[...]) else {
      throw .namesPatient(attribute: nil)
    }
    // Arrays with the same storage need no second comparison.
    return (isSame ? bytes : clean.file, remainder, nil, nil)
  }

  mutating func share(_ form: SharedForm, named name: String)
    throws(StaysAtSite)
  {
    let original = description.shared
    let isSame = form.file == bytes
    guard isSame || Remainder.apply(form.remainder, to: form.file)?.isEqual(to: bytes) == true
    else {
      throw .cannotBeRebuilt
    }
    description.identity = description.identity ?? FileIdentity(metadata: original)
    bytes = form.file
    description.shared = FileMetadata(
      fileName: name, format: original.format, width: original.width, height: original.height,
      frames: original.frames, fileBytes: UInt64(bytes.count),
      fileDigest: isSame ? original.fileDigest : sha256(bytes), dicom: form.dicom,
      pseudonymised: true, burntInText: original.burntInText, noCase: original.noCase,
      mayShowFace: original.mayShowFace, places: form.places)
    description.shared.formRules = original.formRules
    description.shared.isSynthetic = original.isSynthetic
    description.shared.displayWidth = original.displayWidth
    description.shared.displayHeight = original.displayHeight
    if isSame { return }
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

extension [UInt8] {
  /// Compares bytes with memcmp(3), because `==` compares byte by byte.
  fileprivate func isEqual(to other: [UInt8]) -> Bool {
    count == other.count && memcmp(self, other, count) == 0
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
