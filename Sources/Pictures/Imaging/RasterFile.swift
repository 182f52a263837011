import CImage

/// A PNG or JPEG file. Its decoders are in C, and contain every `setjmp`.
struct RasterFile: FrameSource {
  private let bytes: [UInt8]
  private let isPng: Bool
  private var header = SfmedirImageHeader()

  var frameCount: Int { 1 }

  init(_ bytes: [UInt8], _ format: ImageFormat, _ limits: ImageLimits) throws(ImageError) {
    self.bytes = bytes
    isPng = format == .png
    var message = SfmedirImageMessage()
    let limits = SfmedirImageLimits(
      maximum_side: UInt32(limits.maximumSide), maximum_pixels: UInt64(limits.maximumPixels))
    let status =
      isPng
      ? sfmedir_png_header(bytes, bytes.count, limits, &header, &message)
      : sfmedir_jpeg_header(bytes, bytes.count, limits, &header, &message)
    try message.check(status, width: header.width, height: header.height)
  }

  /// Decodes the luma. Most frames are never shown, so the colours are decoded only on demand.
  func frame(_ index: Int) throws(ImageError) -> Frame {
    let (luma, orientation) = try decode(channels: 1)
    return luma.frame(Geometry(orientation: orientation)) {
      header.channels == 1 ? nil : try? decode(channels: 3).pixels.samples
    }
  }

  func layers(_ index: Int) throws(ImageError) -> (Frame, layers: [ShownImage]) {
    let (pixels, orientation) = try decode(channels: header.channels)
    let geometry = Geometry(orientation: orientation)
    let layers = ([pixels.samples] + (pixels.alpha.map { [$0] } ?? [])).map { samples in
      let stored = ShownImage(
        width: pixels.width, height: pixels.height,
        channels: samples.count / (pixels.width * pixels.height), bitsPerSample: pixels.bits,
        samples: samples)
      return orientation == 1 ? stored : ShownImage(planes: stored.planes.map(geometry.upright))
    }
    return (pixels.frame(geometry), layers)
  }

  func painted(_ areas: [PaintedArea]) throws(ImageError) -> [UInt8] {
    // Decoding refuses all files that the painters would misread.
    let geometry = Geometry(orientation: try decode(channels: 1).orientation)
    let stored = areas.filter { $0.isIn(frame: 0) }.map {
      $0.stored(width: Int(header.width), height: Int(header.height), geometry)
    }
    var out: UnsafeMutablePointer<UInt8>?
    var size = 0
    var message = SfmedirImageMessage()
    let status =
      isPng
      ? sfmedir_png_paint(bytes, bytes.count, stored, stored.count, &out, &size, &message)
      : sfmedir_jpeg_paint(bytes, bytes.count, stored, stored.count, &out, &size, &message)
    try message.check(status)
    defer { sfmedir_image_free(out) }
    return [UInt8](UnsafeBufferPointer(start: out, count: size))
  }

  private func decode(channels: UInt32) throws(ImageError) -> (
    pixels: RasterPixels, orientation: Int
  ) {
    var header = header
    header.channels = channels
    var status = SFMEDIR_IMAGE_OK
    var message = SfmedirImageMessage()
    var orientation = 1
    let width = Int(header.width)
    let height = Int(header.height)
    let count = width * height * Int(header.channels)
    var alpha = [UInt16](repeating: 0, count: header.has_alpha == 0 ? 0 : width * height)
    let samples = [UInt16](unsafeUninitializedCapacity: count) { out, initialized in
      alpha.withUnsafeMutableBufferPointer { alpha in
        var pixels = SfmedirImagePixels(
          samples: out.baseAddress, alpha: alpha.isEmpty ? nil : alpha.baseAddress, orientation: 1)
        status =
          isPng
          ? sfmedir_png_decode(bytes, bytes.count, header, &pixels, &message)
          : sfmedir_jpeg_decode(bytes, bytes.count, header, &pixels, &message)
        orientation = Int(pixels.orientation)
      }
      initialized = status == SFMEDIR_IMAGE_OK ? count : 0
    }
    try message.check(status, width: header.width, height: header.height)
    let pixels = RasterPixels(
      width: width, height: height, bits: Int(header.bits_per_sample), samples: samples,
      alpha: alpha.isEmpty ? nil : alpha)
    return (pixels, orientation)
  }
}

extension SfmedirImageMessage {
  /// Throws the error for a status of CImage.
  func check(_ status: SfmedirImageStatus, width: UInt32 = 0, height: UInt32 = 0) throws(ImageError)
  {
    switch status {
    case SFMEDIR_IMAGE_OK: return
    case SFMEDIR_IMAGE_TRUNCATED: throw .truncated
    case SFMEDIR_IMAGE_UNSUPPORTED: throw .unsupported(string(fromCharacters: text))
    case SFMEDIR_IMAGE_TOO_LARGE: throw .tooLarge(width: Int(width), height: Int(height), frames: 1)
    case SFMEDIR_IMAGE_NO_PIXELS: throw .noPixels
    case SFMEDIR_IMAGE_OUT_OF_MEMORY: throw .outOfMemory
    default: throw .corrupt(string(fromCharacters: text))
    }
  }
}

/// Converts a NUL-terminated C character array, which Swift imports as a tuple.
func string<Characters>(fromCharacters characters: Characters) -> String {
  withUnsafeBytes(of: characters) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
}
