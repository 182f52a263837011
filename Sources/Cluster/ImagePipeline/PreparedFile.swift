import Base
import Dicom
import ImageCipher
import Imaging
import Messages
import PictureReading

/// A file before encryption, split into the part for other sites and the part for its own.
struct PreparedFile {
  /// What the shadows will hold.
  private(set) var bytes: [UInt8]
  private(set) var contents: RecordContents
  private(set) var tokens: StudyTokens?
  private(set) var effects = StudyEffects()
  /// The text of a report, as a label of its own file.
  private var report: [Label] = []

  /// The file for other sites, without an attached remainder.
  var file: [UInt8] {
    contents.shared.attachedBytes == 0 ? bytes : Array(bytes.prefix(Int(contents.shared.fileBytes)))
  }

  /// That file up to its pixels. Empty if that is too long for the description in a pack.
  var head: [UInt8] {
    let start = Array(bytes.prefix(16 << 10))
    return Array(start.prefix(DicomObject.headBytes(of: start) ?? 0))
  }

  /// The masters' limit for the instances that one note keeps out.
  private static let maximumRejected = 10_000

  init(
    _ file: PlainImage, _ reading: Reading, naming: ImageNaming, pseudonymises: Bool,
    entropy: any Entropy
  ) throws(PipelineError) {
    // A reader must not decide whether a file is pseudonymised, so the format is not its word.
    let isLarge = file.spooled != nil
    guard let format = ImageFormat.sniffed(from: file.bytes),
      format == .dicom || isLarge || reading.failure == nil
    else { throw .undecodable(reading.failure ?? .crashed) }
    bytes = file.bytes
    contents = RecordContents(
      shared: ImageTags(
        fileName: file.fileName, format: format.rawValue, frames: reading.frameCount,
        fileBytes: UInt64(file.file.byteCount), fileDigest: file.digest,
        frameSpacingMicrometres: reading.frameCount > 1 ? reading.frameSpacingMicrometres : 0))
    let id = naming.imageID(fileDigest: file.digest)
    if format == .dicom { try describeDicom(file, reading, naming) }
    describePictures(reading)
    if ![.png, .jpeg, .dicom].contains(format) {
      keepAtSite("its header may name the patient, and a volume may show a face")
    } else if !contents.tags.damage.isEmpty {
      keepAtSite("it is damaged: \(contents.tags.damage)")
    } else if pseudonymises, isLarge {
      keepAtSite("it is too large to be pseudonymised")
    } else if pseudonymises {
      do throws(StaysAtSite) {
        let form = try format == .dicom ? pseudonymised(naming) : cleaned(file.labels)
        try share(form, named: "\(id).\(format == .dicom ? "dcm" : format.rawValue)", entropy)
      } catch { keepAtSite("\(error)") }
    }
    try contents.set(labels: report.changed(by: file.labels), of: id)
  }

  private mutating func describePictures(_ reading: Reading) {
    let size = reading.pictures.last?.storedSize ?? (0, 0)
    let isCase = reading.pictures.contains { $0.exclusion == nil }
    let exclusion =
      isCase ? "" : (reading.exclusion ?? reading.pictures.first?.exclusion)?.description
    // A decoder's message may quote the file, so other sites do not get it.
    let noCase = exclusion ?? "it has no usable picture"
    (contents.shared.width, contents.shared.height, contents.shared.noCase) = (
      size.0, size.1, noCase
    )
    contents.identity?.tags?.width = size.0
    contents.identity?.tags?.height = size.1
    contents.identity?.tags?.noCase = exclusion ?? reading.failure?.description ?? noCase
  }

  private mutating func describeDicom(_ file: PlainImage, _ reading: Reading, _ naming: ImageNaming)
    throws(PipelineError)
  {
    let isLarge = file.spooled != nil
    var (whole, damage) = (DicomObject?.none, file.spooled?.damage)
    do { whole = isLarge ? nil : try DicomObject(bytes) } catch { damage = "\(error)" }
    damage = damage ?? whole?.damage ?? (reading.isDamaged ? reading.failure?.description : nil)
    contents.shared.damage = damage ?? ""
    guard let object = whole ?? (try? DicomObject(prefix: bytes)) else { return }
    guard !object.dataSet.isAnswer else { throw .ownAnswer }
    // The frames of a large file are not all decoded, so only the same file counts as a copy.
    let pixels = isLarge && reading.failure == nil ? file.digest : reading.pixelDigest
    let summary = object.summary
    contents.shared.dicom = DicomTags(summary)
    contents.shared.places = SlicePlaces(of: object.dataSet)
    contents.shared.burntInText = object.mayShowText
    contents.shared.mayShowFace = summary.isHead && (isLarge || summary.hasPixels)
    contents.identity = ImageIdentity(
      tags: contents.shared,
      contentDigest: pixels
        ?? (isLarge ? contents.shared.fileDigest : sha256(Array(bytes[object.dataSetOffset...]))),
      subjectDigest: naming.token(
        [[11]] + object.dataSet.correctableValues.map { Array($0.utf8) }, byteCount: 16),
      // A damaged copy has lost something too.
      lossy: summary.isLossy || damage != nil
        || (pixels == nil && (whole == nil || summary.hasPixels)))
    tokens = StudyTokens(
      study: naming.token(.study, summary.studyUID),
      series: naming.token(.series, summary.seriesUID),
      instance: naming.token(.instance, summary.instanceUID),
      accession: naming.token(.accession, summary.accession))
    if let note = whole?.rejectionNote {
      effects.rejected = note.instanceUIDs.filter { $0 != summary.instanceUID }.map {
        naming.token(.instance, $0)
      }
      // IHE lets an instance return whose time of retention has expired.
      if note.reason != .retentionExpired {
        tokens?.rejected = Array(effects.rejected.prefix(Self.maximumRejected))
      }
    } else if let text = whole?.reportText ?? reading.documentText {
      report = [Label(report: text)]
    }
  }

  /// What other sites get, and what rebuilds the original from it.
  private typealias SharedForm = (file: [UInt8], remainder: [UInt8], dicom: DicomTags?)

  /// Pictures that may show text are pseudonymised too, so that a later rule can share them.
  private func pseudonymised(_ naming: ImageNaming) throws(StaysAtSite) -> SharedForm {
    let risks = contents.shared.burntInText ? BurnedInRisk.allCases : []
    let result = try naming.pseudonymiser(allowing: Set(risks)).pseudonymise(bytes)
    return (result.file, result.remainder, DicomTags(result.summary))
  }

  private func cleaned(_ labels: [Label]) throws(StaysAtSite) -> SharedForm {
    guard let clean = CleanPicture(bytes),
      let remainder = clean.file == bytes ? [] : clean.remainder(of: bytes)
    else { throw .unknownEncoding }
    guard !PatientValues(id: labels[Label.patient] ?? "").occur(in: clean.file[...]) else {
      throw .namesPatient
    }
    return (clean.file, remainder, nil)
  }

  private mutating func share(_ form: SharedForm, named name: String, _ entropy: any Entropy)
    throws(StaysAtSite)
  {
    let (original, isSame) = (contents.shared, form.file == bytes)
    guard isSame || Remainder.apply(form.remainder, to: form.file) == bytes else {
      throw .cannotBeRebuilt
    }
    contents.identity = contents.identity ?? ImageIdentity(tags: original)
    bytes = form.file
    contents.shared = ImageTags(
      fileName: name, format: original.format, width: original.width, height: original.height,
      frames: original.frames, fileBytes: UInt64(bytes.count),
      fileDigest: isSame ? original.fileDigest : sha256(bytes), dicom: form.dicom,
      pseudonymised: true, burntInText: original.burntInText, noCase: original.noCase,
      mayShowFace: original.mayShowFace, places: original.places)
    if isSame { return }
    contents.remainder = form.remainder
    guard form.remainder.count > SealedIdentity.maximumTextBytes else { return }
    let attached = AttachedRemainder.seal(form.remainder, entropy: entropy)
    bytes += attached.sealed
    (contents.remainder, contents.shared.attachedBytes) = (
      attached.key, UInt32(attached.sealed.count)
    )
  }

  private mutating func keepAtSite(_ reason: String) {
    contents.shared.staysAtSite = reason
    contents.identity?.tags?.staysAtSite = reason
  }
}

/// What a DICOM object says about other objects.
public struct StudyEffects: Sendable {
  /// The tokens of the instances that a rejection note removes.
  public internal(set) var rejected: [[UInt8]] = []
}

extension DataSet {
  /// A copy that differs in one of these is a correction, even if its pixels are the same.
  fileprivate var correctableValues: [String] {
    let laterality = [DicomTag(0x0020, 0x0060, .cs), DicomTag(0x0020, 0x0062, .cs)]
    let orientation = [
      DicomTag(0x0018, 0x5100, .cs), DicomTag(0x0018, 0x5101, .cs), DicomTag(0x0020, 0x0020, .cs),
      DicomTag(0x0020, 0x0037, .ds),
    ]
    let rescale = [DicomTag(0x0028, 0x1052, .ds), DicomTag(0x0028, 0x1053, .ds)]
    let named: [DicomTag] = [
      .patientID, .patientName, .birthDate, .sex, .accession, .studyUID, .seriesUID,
      .studyDate, .bodyPart, .burnedInAnnotation,
    ]
    return [named, laterality, orientation, rescale].joined().map { tag in
      let text = string(tag) ?? ""
      guard tag.vr == .ds else { return text }
      // Archives write the same number in different ways.
      let numbers = text.split { $0 == "\\" || $0 == " " }
      return numbers.map { Double($0)?.description ?? String($0) }.joined(separator: " ")
    }
  }
}
