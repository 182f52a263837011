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

  /// The masters' limit for the instances that one note keeps out.
  private static let maximumRejected = 10_000

  init(
    _ file: PlainImage, _ reading: Reading, naming: ImageNaming, pseudonymises: Bool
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
    if format == .dicom {
      // The frames of a large file are not all decoded, so only the same file counts as a copy.
      let pixels = isLarge && reading.failure == nil ? file.digest : reading.pixelDigest
      try describeDicom(pixels: pixels, isLarge: isLarge, naming)
      if pseudonymises, isLarge {
        keepAtSite("it is too large to be pseudonymised")
      } else if pseudonymises {
        pseudonymise(as: id, naming)
      }
    }
    describePictures(reading)
    if ![.png, .jpeg, .dicom].contains(format) {
      keepAtSite("its header may name the patient, and a volume may show a face")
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

  private mutating func describeDicom(pixels: [UInt8]?, isLarge: Bool, _ naming: ImageNaming)
    throws(PipelineError)
  {
    let whole = isLarge ? nil : try? DicomObject(bytes)
    guard let object = whole ?? (try? DicomObject(prefix: bytes)) else { return }
    guard !object.dataSet.isAnswer else { throw .ownAnswer }
    let summary = object.summary
    contents.shared.dicom = DicomTags(summary)
    contents.shared.position = summary.position
    contents.shared.burntInText = object.mayShowText
    contents.shared.mayShowFace = summary.isHead && (isLarge || summary.hasPixels)
    contents.identity = ImageIdentity(
      tags: contents.shared,
      contentDigest: pixels
        ?? (isLarge ? contents.shared.fileDigest : sha256(Array(bytes[object.dataSetOffset...]))),
      subjectDigest: naming.token(
        [[11]] + object.dataSet.correctableValues.map { Array($0.utf8) }, byteCount: 16),
      // A damaged copy has lost something too.
      lossy: summary.isLossy || (pixels == nil && (whole == nil || summary.hasPixels)),
      patientIssuer: Array(summary.issuer.utf8))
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
    } else if let text = whole?.reportText {
      report = [Label(report: text)]
    }
  }

  private mutating func pseudonymise(as id: ImageID, _ naming: ImageNaming) {
    let result: Pseudonymised
    do throws(StaysAtSite) { result = try pseudonymised(naming) } catch {
      return keepAtSite("\(error)")
    }
    guard result.remainder.count <= SealedIdentity.maximumTextBytes else {
      return keepAtSite("its identifying and private attributes exceed 64 KiB")
    }
    guard contents.identity != nil,
      (try? Pseudonymiser.restore(result.file, remainder: result.remainder)) == bytes
    else { return keepAtSite("the original cannot be rebuilt from the pseudonymised file") }
    let original = contents.shared
    bytes = result.file
    contents.shared = ImageTags(
      fileName: "\(id).dcm", format: original.format, frames: original.frames,
      fileBytes: UInt64(bytes.count),
      fileDigest: sha256(bytes), dicom: DicomTags(result.summary), pseudonymised: true,
      burntInText: original.burntInText, mayShowFace: original.mayShowFace)
    if contents.needsRemainder { contents.remainder = result.remainder }
  }

  /// Pictures that may show text are pseudonymised too, so that a later rule can share them.
  private func pseudonymised(_ naming: ImageNaming) throws(StaysAtSite) -> Pseudonymised {
    let risks = contents.shared.burntInText ? BurnedInRisk.allCases : []
    return try naming.pseudonymiser(allowing: Set(risks)).pseudonymise(bytes)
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
      .patientID, .issuer, .patientName, .birthDate, .sex, .accession, .studyUID, .seriesUID,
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
