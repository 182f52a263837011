import CImage

/// A TIFF or BigTIFF file. Each page is a frame, and may have its own size and type.
struct TiffFile: FrameSource {
  private static let maximumPages = 65_536

  private let bytes: [UInt8]
  private let pages: [SfmedirTiffPage]
  private let maximumBytes: Int

  var frameCount: Int { pages.count }

  static func recognizes(_ start: [UInt8]) -> Bool {
    ["II*\0", "MM\0*", "II+\0", "MM\0+"].contains { start.starts(with: $0.utf8) }
  }

  init(_ bytes: [UInt8], limits: ImageLimits) throws(ImageError) {
    self.bytes = bytes
    maximumBytes = limits.maximumInflatedBytes
    var status = SFMEDIR_IMAGE_OK
    var message = SfmedirImageMessage()
    // A directory has more than 16 bytes.
    let capacity = min(bytes.count / 16 + 1, Self.maximumPages)
    pages = [SfmedirTiffPage](unsafeUninitializedCapacity: capacity) { out, count in
      status = sfmedir_tiff_pages(bytes, bytes.count, out.baseAddress, capacity, &count, &message)
    }
    try message.check(status)
    var total = 0
    for page in pages {
      let width = Int(page.width)
      let height = Int(page.height)
      try limits.check(
        width: width, height: height, frames: 1, pixelBytes: Int(page.channels * page.sample_bytes))
      total += width * height
      guard total <= limits.maximumTotalPixels else {
        throw .tooLarge(width: width, height: height, frames: pages.count)
      }
    }
  }

  func frame(_ index: Int) throws(ImageError) -> Frame {
    let page = pages[index]
    let width = Int(page.width)
    let height = Int(page.height)
    let format = SampleFormat(kind: page.kind, bytes: Int(page.sample_bytes))
    var status = SFMEDIR_IMAGE_OK
    var message = SfmedirImageMessage()
    let size = width * height * Int(page.channels) * format.bytes
    let samples = [UInt8](unsafeUninitializedCapacity: size) { out, count in
      status = sfmedir_tiff_decode(
        bytes, bytes.count, page, maximumBytes, out.baseAddress, &message)
      count = status == SFMEDIR_IMAGE_OK ? size : 0
    }
    try message.check(status, width: page.width, height: page.height)
    let geometry = Geometry(pixelShape: page.pixel_shape, orientation: Int(page.orientation))
    // The types that PNG has too give the same picture as there.
    let isLikePng = format.kind == SFMEDIR_SAMPLE_UNSIGNED && format.bytes <= 2
    if page.channels == 3 || isLikePng {
      let visible = page.is_inverted ? samples.map { ~$0 } : samples
      return RasterPixels(width: width, height: height, visible, format)
        .frame(geometry, mayBePhotograph: page.channels == 3 || format.bytes == 1)
    }
    return GrayPixels(
      width: width, height: height, values: StoredValues(samples, format),
      isInverted: page.is_inverted
    ).frame(geometry, exclusion: nil, mayBePhotograph: false)
  }
}
