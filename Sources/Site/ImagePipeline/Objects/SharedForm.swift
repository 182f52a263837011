import Base
import Cases
import Dicom
import Imaging
import Messages
import PictureReading
import SiteMessages
import SiteRules

/// The form of a file that other sites get, and what rebuilds the original from it.
struct SharedForm {
  let file: [UInt8]
  let remainder: [UInt8]
  /// Whether the original has nothing that must be removed.
  let isOriginal: Bool
  var dicom: DicomAttributes?
  private(set) var places: SlicePlaces?

  /// Pseudonymises a DICOM file. That includes pictures that may show text, so that a later rule
  /// can share them.
  ///
  /// - Parameter object: the parsed file, or nil to parse it here.
  init(
    dicom bytes: [UInt8], parsedAs object: DicomObject? = nil, mayShowText: Bool,
    _ naming: SiteNaming, namesake: [UInt8] = []
  ) throws(StaysAtSite) {
    let pseudonymiser = naming.pseudonymiser(
      allowing: Set(mayShowText ? BurnedInRisk.allCases : []), namesake: namesake)
    let result =
      if let object { try pseudonymiser.pseudonymise(bytes, parsedAs: object) } else {
        try pseudonymiser.pseudonymise(bytes)
      }
    try self.init(result.file, remainder: result.remainder, of: bytes)
    dicom = DicomAttributes(result.summary)
    // The places have the Acquisition Number, which can be a true date.
    places = SlicePlaces(of: result.attributes)
  }

  /// Removes the texts of a PNG or JPEG file.
  init(picture bytes: [UInt8], labels: [Label]) throws(StaysAtSite) {
    guard let clean = CleanPicture(bytes), case let isSame = clean.file == bytes,
      let remainder = isSame ? [] : clean.remainder(of: bytes)
    else { throw .unknownEncoding }
    guard !PatientValues(id: labels[Label.patient] ?? "").occur(in: clean.file[...]) else {
      throw .namesPatient(attribute: nil)
    }
    // Arrays with the same storage need no second comparison.
    try self.init(isSame ? bytes : clean.file, remainder: remainder, of: bytes)
  }

  /// Throws unless the remainder rebuilds the original from `file`.
  init(_ file: [UInt8], remainder: [UInt8], of original: [UInt8]) throws(StaysAtSite) {
    self.file = file
    self.remainder = remainder
    isOriginal = file == original
    guard isOriginal || Remainder.rebuilds(original, with: remainder, from: file) else {
      throw .cannotBeRebuilt
    }
  }
}

/// An uploaded DICOM file, parsed once for all that its preparation needs.
struct ParsedUpload {
  /// The whole object, or nil if the file is spooled or cannot be parsed.
  let whole: DicomObject?
  /// The whole object or else its start, or nil if not even that can be parsed.
  let object: DicomObject?
  let summary: DicomSummary
  let damage: String?
  let mayShowText: Bool

  /// Throws if the file must not be stored.
  init(_ file: IncomingFile, _ reading: Reading) throws(PipelineError) {
    var whole = DicomObject?.none
    var damage = file.spooled?.damage
    do { whole = file.spooled == nil ? try DicomObject(file.bytes) : nil } catch {
      damage = "\(error)"
    }
    self.whole = whole
    self.damage =
      damage ?? whole?.damage ?? (reading.isDamaged ? reading.failure?.description : nil)
    object = whole ?? (try? DicomObject(prefix: file.bytes))
    guard object?.dataSet.isAnswer != true else { throw .ownAnswer }
    summary = object?.summary ?? DicomSummary()
    if object != nil, let refusal = summary.uidRefusal { throw .unusableUID(refusal) }
    mayShowText = object?.mayShowText ?? false
  }
}

/// What other sites can get of an uploaded file.
enum UploadSharing {
  /// The file as it is, because its site does not pseudonymise.
  case original
  case form(SharedForm)
  case stays(reason: String)

  init(
    _ file: IncomingFile, _ format: ImageFormat, _ dicom: ParsedUpload?, _ naming: SiteNaming,
    pseudonymises: Bool
  ) {
    if ![.png, .jpeg, .dicom].contains(format) {
      self = .stays(reason: "its header may name the patient, and a volume may show a face")
    } else if let damage = dicom?.damage, !damage.isEmpty {
      self = .stays(reason: "it is damaged: \(damage)")
    } else if !pseudonymises {
      self = .original
    } else if file.spooled != nil {
      self = .stays(reason: "it is too large to be pseudonymised")
    } else {
      do throws(StaysAtSite) {
        guard let dicom else {
          self = .form(try SharedForm(picture: file.bytes, labels: file.labels))
          return
        }
        self = .form(
          try SharedForm(
            dicom: file.bytes, parsedAs: dicom.whole, mayShowText: dicom.mayShowText, naming))
      } catch { self = .stays(reason: "\(error)") }
    }
  }

  /// Returns the SHA-256 of the uploaded file and of what the shadows will hold.
  func digests(of upload: IncomingFile) -> (original: [UInt8], shared: [UInt8]) {
    if case .form(let form) = self, !form.isOriginal {
      return (sha256(upload.bytes), sha256(form.file))
    }
    let digest = upload.spooled?.file.digest ?? sha256(upload.bytes)
    return (digest, digest)
  }
}
