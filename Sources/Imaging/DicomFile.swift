import Base
import CDicom

/// A DICOM file in memory.
///
/// Frames are decoded one at a time, when they are requested.
public struct DicomFile: Sendable {
  public let metadata: DicomMetadata
  /// Identifies the patient and the study.
  public let subject: DicomSubject
  private let owner: Owner

  /// Stored values that do not belong to the picture (Pixel Padding Value and Range Limit).
  let padding: ClosedRange<Float>?

  /// How the stored values of a frame are displayed.
  public struct ValueMapping: Sendable, Equatable {
    /// The value of the modality is `stored * slope + intercept`. 1 and 0 if the file has no
    /// rescale. The slope is never 0.
    public var slope: Double
    public var intercept: Double
    /// The first window, in rescaled values, or nil if the file has none.
    public var window: Window?
  }

  /// The range of displayed values (PS3.3 C.11.2.1).
  public struct Window: Sendable, Equatable {
    public enum Function: Sendable, Equatable {
      case linear
      case linearExact
      case sigmoid
    }
    public var center: Double
    public var width: Double
    public var function: Function
  }

  /// Owns the C++ parser's handle and the bytes that it borrows.
  private final class Owner: @unchecked Sendable {
    // Immutable after init, so any thread may read.
    // Invariant: the array is never changed, so its storage stays where the parser saw it.
    let bytes: [UInt8]
    var handle: OpaquePointer?

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    deinit { sfmedir_dicom_close(handle) }
  }

  /// Parses the file and checks the size of the picture and the length of the pixel data. Pixels
  /// are not decoded yet.
  public init(_ bytes: [UInt8], limits: ImageLimits = .default) throws(ImageError) {
    let owner = Owner(bytes)
    var information = SfmedirDicomInformation()
    var message = SfmedirDicomMessage()
    let cLimits = SfmedirDicomLimits(
      maximum_side: UInt32(limits.maximumSide), maximum_pixels: UInt64(limits.maximumPixels),
      maximum_total_pixels: UInt64(limits.maximumTotalPixels),
      maximum_inflated_bytes: UInt64(limits.maximumInflatedBytes))
    let status = owner.bytes.withUnsafeBufferPointer {
      sfmedir_dicom_open($0.baseAddress, $0.count, cLimits, &owner.handle, &information, &message)
    }
    try Self.check(status, information, message)
    self.owner = owner
    padding =
      information.has_padding == 0
      ? nil : Float(information.padding_least)...Float(information.padding_greatest)
    var subject = DicomSubject()
    subject.patientID = rawBytes(ofCharacters: information.patient_id)
    subject.issuerOfPatientID = rawBytes(ofCharacters: information.patient_id_issuer)
    subject.studyInstanceUID = rawBytes(ofCharacters: information.study_uid)
    self.subject = subject
    metadata = DicomMetadata(
      rows: Int(information.rows), columns: Int(information.columns),
      frameCount: Int(information.frames), bitsAllocated: Int(information.bits_allocated),
      bitsStored: Int(information.bits_stored), isSigned: information.is_signed != 0,
      samplesPerPixel: Int(information.samples_per_pixel),
      modality: string(fromCharacters: information.modality),
      bodyPart: string(fromCharacters: information.body_part),
      photometricInterpretation: string(fromCharacters: information.photometric_interpretation),
      transferSyntaxUID: string(fromCharacters: information.transfer_syntax_uid))
  }

  /// The rescale and the window for one frame.
  public func valueMapping(frame: Int) throws(ImageError) -> ValueMapping {
    try checkFrame(frame)
    var description = SfmedirDicomFrame()
    var message = SfmedirDicomMessage()
    let status = sfmedir_dicom_frame(owner.handle, UInt32(frame), &description, &message)
    try Self.check(status, SfmedirDicomInformation(), message)
    var window: Window?
    if description.has_window != 0 {
      let function: Window.Function =
        switch description.window_function {
        case 1: .linearExact
        case 2: .sigmoid
        default: .linear
        }
      window = Window(
        center: description.window_center, width: description.window_width, function: function)
    }
    return ValueMapping(
      slope: description.slope, intercept: description.intercept, window: window)
  }

  /// `rows * columns` stored values, exact up to 24 bits. Luma for colour pictures, indices for
  /// pictures with a palette.
  public func storedValues(frame: Int) throws(ImageError) -> [Float] {
    try checkFrame(frame)
    var status = SFMEDIR_DICOM_OK
    var message = SfmedirDicomMessage()
    let count = metadata.rows * metadata.columns
    let values = [Float](unsafeUninitializedCapacity: count) { out, initialized in
      status = sfmedir_dicom_stored_values(
        owner.handle, UInt32(frame), out.baseAddress, &message)
      initialized = status == SFMEDIR_DICOM_OK ? count : 0
    }
    try Self.check(status, SfmedirDicomInformation(), message)
    return values
  }

  /// The SHA-256 of the size of the picture and of the stored samples of all frames.
  ///
  /// It is the same in all lossless transfer syntaxes, and does not depend on byte order, planar
  /// configuration or unused bits. It decodes all frames, one at a time.
  public func pixelDigest() throws(ImageError) -> [UInt8] {
    let sampleBytes = (metadata.bitsAllocated + 7) / 8
    let shape = [metadata.rows, metadata.columns, metadata.samplesPerPixel, sampleBytes]
    var hasher = SHA256Hasher()
    let header = (shape + [metadata.isSigned ? 1 : 0]).map { UInt32($0).littleEndian }
    header.withUnsafeBytes { hasher.update($0) }
    var samples = [UInt8](repeating: 0, count: shape.reduce(1, *))
    var message = SfmedirDicomMessage()
    for frame in 0..<metadata.frameCount {
      let status = sfmedir_dicom_samples(owner.handle, UInt32(frame), &samples, &message)
      try Self.check(status, SfmedirDicomInformation(), message)
      hasher.update(samples)
    }
    return hasher.finalize()
  }

  /// Converts stored values to those of the modality (Hounsfield units for CT), with the file's
  /// table or with slope and intercept.
  func rescale(frame: Int) throws(ImageError) -> (Float) -> Double {
    if let table = try lookupTable(SFMEDIR_DICOM_MODALITY) {
      return { Double(table[Double($0)]) }
    }
    let mapping = try valueMapping(frame: frame)
    return { Double($0) * mapping.slope + mapping.intercept }
  }

  /// Nil if the file does not have the table.
  func lookupTable(_ kind: SfmedirDicomTableKind) throws(ImageError) -> LookupTable? {
    var status = SFMEDIR_DICOM_OK
    var message = SfmedirDicomMessage()
    var table = SfmedirDicomTable()
    let capacity = Int(SFMEDIR_DICOM_MAXIMUM_ENTRIES)
    let entries = [UInt16](unsafeUninitializedCapacity: capacity) { out, initialized in
      status = sfmedir_dicom_table(owner.handle, kind, &table, out.baseAddress, &message)
      initialized = status == SFMEDIR_DICOM_OK ? Int(table.count) : 0
    }
    try Self.check(status, SfmedirDicomInformation(), message)
    return entries.isEmpty ? nil : LookupTable(first: Int(table.first), entries: entries)
  }

  private func checkFrame(_ frame: Int) throws(ImageError) {
    guard (0..<metadata.frameCount).contains(frame) else { throw .noSuchFrame(frame) }
  }

  static func check(
    _ status: SfmedirDicomStatus, _ information: SfmedirDicomInformation,
    _ message: SfmedirDicomMessage
  ) throws(ImageError) {
    let text = string(fromCharacters: message.text)
    switch status {
    case SFMEDIR_DICOM_OK: return
    case SFMEDIR_DICOM_TRUNCATED: throw .truncated
    case SFMEDIR_DICOM_UNSUPPORTED: throw .unsupported(text)
    case SFMEDIR_DICOM_TOO_LARGE:
      if information.rows == 0 { throw .corrupt(text) }
      throw .tooLarge(
        width: Int(information.columns), height: Int(information.rows),
        frames: Int(information.frames))
    case SFMEDIR_DICOM_NO_PIXELS: throw .noPixels
    case SFMEDIR_DICOM_OUT_OF_MEMORY: throw .outOfMemory
    case SFMEDIR_DICOM_NOT_DICOM: throw .unrecognisedFormat
    default: throw .corrupt(text)
    }
  }
}
