import CImage
import Dicom

/// A NIfTI-1 or NIfTI-2 file, with or without gzip. The slices of its first volume are the frames.
struct NiftiFile: FrameSource {
  private static let headerBytes = 540
  /// The largest ratio that deflate achieves.
  private static let maximumExpansion = 1032.0

  /// An axis of the volume.
  private struct Axis {
    let count: Int
    let spacing: Double
    /// The direction of the axis: 0 from right to left, 1 from front to back, 2 from head to feet.
    let line: Int
    /// Whether the index grows against the direction of `line`.
    let isReversed: Bool
    /// The distance of two neighbours, in voxels.
    let stride: Int

    func offset(_ position: Int) -> Int { (isReversed ? count - 1 - position : position) * stride }
  }

  private let header: SfmedirNiftiHeader
  private let voxels: ArraySlice<UInt8>
  private let across: Axis
  private let down: Axis
  private let through: Axis
  private var isHounsfield = false

  var frameCount: Int { through.count }
  var frameSpacing: Double? { through.spacing }
  private(set) var exclusion: Exclusion?

  /// Whether the bytes begin a single NIfTI file. A pair of `.hdr` and `.img` has another magic
  /// word.
  static func recognizes(_ file: [UInt8]) -> Bool {
    let start = start(of: file)
    let size = start.prefix(4)
    let sizes = [size.unsigned(bigEndian: false), size.unsigned(bigEndian: true)]
    return sizes.contains(348) && start.dropFirst(344).starts(with: "n+1\0".utf8)
      || sizes.contains(540) && start.dropFirst(4).starts(with: "n+2\0".utf8)
  }

  private static func isGzip(_ file: [UInt8]) -> Bool { file.starts(with: [0x1F, 0x8B]) }

  private static func start(of file: [UInt8]) -> [UInt8] {
    guard isGzip(file) else { return Array(file.prefix(headerBytes)) }
    return Deflate.gunzip(file.prefix(64 << 10), limit: headerBytes).bytes
  }

  init(_ file: [UInt8], limits: ImageLimits) throws(ImageError) {
    var header = SfmedirNiftiHeader()
    var message = SfmedirImageMessage()
    let start = Self.start(of: file)
    let status = sfmedir_nifti_header(start, start.count, &header, &message)
    try message.check(status)
    self.header = header
    (across, down, through) = Self.axes(header)
    let voxelBytes = Int(header.channels * header.sample_bytes)
    let isGzip = Self.isGzip(file)
    try limits.check(
      width: across.count, height: down.count, frames: through.count,
      pixelBytes: isGzip ? voxelBytes : 0)
    let size = across.count * down.count * through.count * voxelBytes
    guard header.offset >= 0, header.offset <= Double(limits.maximumInflatedBytes / 8) else {
      throw .corrupt("the offset of the NIfTI voxels is invalid")
    }
    let available = Double(file.count) * (isGzip ? Self.maximumExpansion : 1)
    guard header.offset + Double(size) * header.volumes <= available else { throw .truncated }
    let range = Int(header.offset)..<Int(header.offset) + size
    var content = file
    if isGzip {
      let result = Deflate.gunzip(file[...], limit: range.upperBound)
      if case .malformed = result.failure { throw .corrupt("the gzip stream is invalid") }
      // Only `tooLarge` shows that something follows the first volume.
      guard result.bytes.count == range.upperBound,
        header.volumes == 1 || result.failure == .tooLarge
      else { throw .truncated }
      content = result.bytes
    }
    voxels = content[range]
    exclusion = Exclusion(intent: header.intent)
    // The slices at the ends of a mask have too little of it to be recognized.
    if exclusion == nil, frameCount > 1, frame(frameCount / 2).exclusion == .mask {
      exclusion = .mask
    }
    if header.channels == 1, exclusion == nil { isHounsfield = Hounsfield.isEvident(in: sample()) }
  }

  /// Chooses the slices as they were acquired, and shows them as radiologists do: the patient's
  /// left or back is at the right, and the head or the front is at the top.
  private static func axes(_ header: SfmedirNiftiHeader) -> (Axis, Axis, Axis) {
    let stored = [header.i, header.j, header.k]
    var stride = 1
    var axes = stored.enumerated().map { index, axis in
      // The default is that of Analyze: towards left, anterior and superior.
      let direction = header.isOriented ? Int(axis.direction) : [2, 3, 5][index]
      // This overflows only for sizes that the limits refuse.
      defer { stride &*= Int(axis.count) }
      return Axis(
        count: Int(axis.count), spacing: axis.spacing, line: (direction - 1) / 2,
        isReversed: direction % 2 == 1, stride: stride)
    }
    // Tools reorder the axes of a stack. The one with the thick slices is still its normal.
    let thick = axes.firstIndex { axis in axes.count { axis.spacing > 2 * $0.spacing } == 2 }
    let isThick = thick.map { axes[$0].count < axes[2].count } ?? false
    let through = axes.remove(at: axes.lastIndex { $0.count == 1 } ?? (isThick ? thick : nil) ?? 2)
    axes.sort { $0.line < $1.line }
    return (axes[0], axes[1], through)
  }

  private var format: SampleFormat {
    SampleFormat(kind: header.kind, bytes: Int(header.sample_bytes))
  }

  /// Copies voxels in little endian order, without alpha.
  private func gather(rows: [Int], columns: [Int]) -> [UInt8] {
    let step = Int(header.channels) * format.bytes
    let size = min(Int(header.channels), 3) * format.bytes
    var bytes = [UInt8](unsafeUninitializedCapacity: rows.count * columns.count * size) {
      out, count in
      var next = 0
      for row in rows {
        for column in columns {
          let first = voxels.startIndex + (row + column) * step
          for byte in 0..<size { out[next + byte] = voxels[first + byte] }
          next += size
        }
      }
      count = next
    }
    if header.is_swapped { format.swap(&bytes) }
    return bytes
  }

  /// Rescaled values from all parts of the volume.
  private func sample() -> [Double] {
    let count = across.count * down.count * through.count
    // A prime step visits all rows and columns.
    let places = (0..<8192).map { $0 * 2_654_435_761 % count }
    let values = StoredValues(gather(rows: [0], columns: places), format)
    return places.indices.map { values[$0] * header.slope + header.intercept }
  }

  func frame(_ index: Int) -> Frame {
    var frame = pixels(index)
    let size = [across, down].map { $0.spacing * header.unit_millimetres }
    let letters = [across, down].map { header.isOriented ? ["L", "P", "F"][$0.line] : "" }
    frame.ownNotes = FrameNotes(
      right: letters[0], down: letters[1],
      spacing: size.allSatisfy(\.isNormal) ? .init(width: size[0], height: size[1]) : nil)
    return frame
  }

  private func pixels(_ index: Int) -> Frame {
    let width = across.count
    let height = down.count
    let bytes = gather(
      rows: (0..<height).map { index * through.stride + down.offset($0) },
      columns: (0..<width).map(across.offset))
    let geometry = Geometry(pixelShape: down.spacing / across.spacing)
    guard header.channels == 1 else {
      return RasterPixels(width: width, height: height, bytes, format)
        .frame(geometry, exclusion: exclusion)
    }
    let slope = header.slope
    let intercept = header.intercept
    let window = Window(
      center: (header.black + header.white) / 2, width: header.white - header.black)
    var frame = GrayPixels(
      width: width, height: height, values: StoredValues(bytes, format),
      rescale: { $0 * slope + intercept }, isHounsfield: isHounsfield, window: window,
      displays: window.display.map { [$0] } ?? [], isNarrow: format.bytes == 1
    ).frame(geometry, exclusion: exclusion, mayBePhotograph: false)
    frame.isTakenForCT = isHounsfield
    return frame
  }
}

extension SfmedirNiftiHeader {
  /// Whether the sform or the qform gives each axis a direction in the patient.
  fileprivate var isOriented: Bool { Set([i, j, k].map { ($0.direction + 1) / 2 }) == [1, 2, 3] }
}
