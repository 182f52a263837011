import Imaging

/// The pictures of a file. Frames of a DICOM object are decoded when they are needed.
enum FilePictures {
  case single(DecodedImage)
  case frames(DicomFile)
  /// A DICOM object without a usable picture.
  case unusable

  private static let maximumIndexed = 64

  init(_ file: [UInt8]) throws(PipelineError) {
    guard ImageFormat.sniffed(from: file) == .dicom else {
      self = .single(try ImageDecoder.picture(of: file))
      return
    }
    let dicom = try Self.unlessDamaged { () throws(ImageError) in try DicomFile(file) }
    self = dicom.map { .frames($0) } ?? .unusable
  }

  var format: ImageFormat {
    if case .single(let picture) = self { picture.format } else { .dicom }
  }

  var count: Int {
    switch self {
    case .single: 1
    case .frames(let file): file.metadata.frameCount
    case .unusable: 0
    }
  }

  /// The frames by which the file is found, evenly spread.
  var indexed: [Int] {
    let chosen = min(count, Self.maximumIndexed)
    return (0..<chosen).map { (2 * $0 + 1) * count / (2 * chosen) }
  }

  /// Nil if the frame is missing or cannot be decoded.
  func image(frame: Int) throws(PipelineError) -> GrayImage? {
    switch self {
    case .single(let picture): return frame == 0 ? picture.image : nil
    case .frames(let file):
      return try Self.unlessDamaged { () throws(ImageError) in try file.grayImage(frame: frame) }
    case .unusable: return nil
    }
  }

  /// Nil unless the file is a DICOM object whose frames can all be decoded.
  func pixelDigest() throws(PipelineError) -> [UInt8]? {
    guard case .frames(let file) = self else { return nil }
    return try Self.unlessDamaged { () throws(ImageError) in try file.pixelDigest() }
  }

  /// A lack of memory says nothing about the file, so it stays an error.
  private static func unlessDamaged<Value>(_ body: () throws(ImageError) -> Value)
    throws(PipelineError) -> Value?
  {
    do throws(ImageError) { return try body() } catch {
      if error == .outOfMemory { throw .undecodable(error) }
      return nil
    }
  }
}
