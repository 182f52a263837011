import Dicom

/// The file formats that can be decoded. A file's content decides its format, never its name.
///
/// To add a format, add a case and its entry in ``codec``. Messages that list the formats then name
/// the new one too.
public enum ImageFormat: String, Sendable, Equatable, CaseIterable {
  case png
  case jpeg
  /// A DICOM file. The detection of formats tries DICOM before TIFF, because the first 128 bytes of
  /// a DICOM file may be a TIFF header.
  case dicom
  case nifti
  case tiff

  /// The table of formats.
  var codec: ImageCodec {
    switch self {
    case .png:
      ImageCodec(
        name: "PNG", fileEndings: ["png"],
        matches: { $0.starts(with: [0x89, 0x50, 0x4E, 0x47, 0x0D, 0x0A, 0x1A, 0x0A]) },
        open: { (bytes, limits) throws(ImageError) in try RasterFile(bytes, .png, limits) })
    case .jpeg:
      // A start-of-image marker, then the first byte of the next marker.
      ImageCodec(
        name: "JPEG", fileEndings: ["jpg", "jpeg"],
        matches: { $0.starts(with: [0xFF, 0xD8, 0xFF]) },
        open: { (bytes, limits) throws(ImageError) in try RasterFile(bytes, .jpeg, limits) })
    case .dicom:
      ImageCodec(
        name: "DICOM", fileEndings: ["dcm", "dicom", "ima"], matches: DicomObject.recognizes,
        open: { (bytes, limits) throws(ImageError) in try DicomFile(bytes, limits: limits) })
    case .nifti:
      ImageCodec(
        name: "NIfTI", fileEndings: ["nii", "nii.gz"], matches: NiftiFile.recognizes,
        open: { (bytes, limits) throws(ImageError) in try NiftiFile(bytes, limits: limits) })
    case .tiff:
      ImageCodec(
        name: "TIFF", fileEndings: ["tif", "tiff"], matches: TiffFile.recognizes,
        open: { (bytes, limits) throws(ImageError) in try TiffFile(bytes, limits: limits) })
    }
  }

  /// Detects the format of a file from its content. Returns nil if no supported format matches.
  /// - Parameter bytes: the file, or its first 64 KiB.
  public static func sniffed(from bytes: [UInt8]) -> ImageFormat? {
    allCases.first { $0.codec.matches(bytes) }
  }

  /// The endings of file names of all formats, in lower case, such as "png" and "nii.gz".
  public static let fileEndings = Set(allCases.flatMap(\.codec.fileEndings))

  /// The names of all supported formats as a text for messages: "PNG, JPEG, DICOM, NIfTI or TIFF".
  public static var list: String {
    let names = allCases.map(\.codec.name)
    return names.dropLast().joined(separator: ", ") + " or " + names[names.count - 1]
  }
}

/// How a format is recognised and decoded.
struct ImageCodec: Sendable {
  /// The format's name in messages.
  let name: String
  /// Lower-case endings of file names. A file that has one but is no image may be damaged.
  let fileEndings: [String]
  /// A function that recognizes the format. It runs in processes that have keys, so it must not
  /// call a decoder.
  let matches: @Sendable ([UInt8]) -> Bool
  let open: @Sendable ([UInt8], ImageLimits) throws(ImageError) -> any FrameSource
}

/// An error that says why a picture file cannot be decoded.
public enum ImageError: Error, Sendable, Equatable, CustomStringConvertible {
  /// The file has no bytes.
  case empty
  /// The content has none of the formats of ``ImageFormat``.
  case unrecognisedFormat
  /// The file ends within its picture.
  case truncated
  /// The file violates its own format; the text says how.
  case corrupt(String)
  /// The file is valid but uses a feature that is not supported; the text names it.
  case unsupported(String)
  /// The picture is larger than the limits. The sizes are those that the header claims.
  case tooLarge(width: Int, height: Int, frames: Int)
  /// The file has no picture, or one without pixels.
  case noPixels
  /// The caller asked for a frame that the file does not have.
  case noSuchFrame(Int)
  case outOfMemory

  public var description: String {
    switch self {
    case .empty: "the file is empty"
    case .unrecognisedFormat: "the file is not a \(ImageFormat.list) image"
    case .truncated: "the file ends before its picture does"
    case .corrupt(let what): "the file is damaged: \(what)"
    case .unsupported(let what): "the file uses an unsupported feature: \(what)"
    case .tooLarge(let width, let height, let frames):
      "the picture is larger than the limit: \(width) x \(height)"
        + (frames == 1 ? "" : " in \(frames) frames")
    case .noPixels: "the file contains no picture"
    case .noSuchFrame(let frame): "the file has no frame \(frame + 1)"
    case .outOfMemory: "not enough memory for the picture"
    }
  }
}

/// Limits on the dimensions and the decompressed size of a picture file. They are checked before
/// memory is allocated for the picture.
public struct ImageLimits: Sendable, Equatable {
  /// The most pixels along one side of a picture.
  public var maximumSide: Int
  /// The most pixels of one picture or frame.
  public var maximumPixels: Int
  /// The most pixels of all frames of a file together.
  public var maximumTotalPixels: Int
  /// The largest size of a deflated DICOM data set, a NIfTI volume or a TIFF page after
  /// decompression.
  public var maximumInflatedBytes: Int

  public init(
    maximumSide: Int = 16_384, maximumPixels: Int = 64_000_000,
    maximumTotalPixels: Int = 1_000_000_000, maximumInflatedBytes: Int = 512 << 20
  ) {
    precondition(
      (1...65_535).contains(maximumSide) && maximumPixels > 0 && maximumTotalPixels > 0
        && maximumInflatedBytes > 0,
      "limits must be positive and sides fit 16 bits: side \(maximumSide), pixels \(maximumPixels)")
    self.maximumSide = maximumSide
    self.maximumPixels = maximumPixels
    self.maximumTotalPixels = maximumTotalPixels
    self.maximumInflatedBytes = maximumInflatedBytes
  }

  /// The default limits for decoding: 16,384 pixels a side, and 64 megapixels in a frame.
  public static let `default` = ImageLimits()

  /// Throws if the picture is empty or exceeds the limits.
  ///
  /// - Parameter pixelBytes: the size of a pixel, if all frames are decompressed at once.
  func check(width: Int, height: Int, frames: Int, pixelBytes: Int = 0) throws(ImageError) {
    guard width > 0, height > 0 else { throw .noPixels }
    guard max(width, height) <= maximumSide, width * height <= maximumPixels,
      frames <= maximumTotalPixels / (width * height),
      width * height * frames <= maximumInflatedBytes / max(pixelBytes, 1) || pixelBytes == 0
    else { throw .tooLarge(width: width, height: height, frames: frames) }
  }
}
