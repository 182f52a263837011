import Base
import Dicom

/// One decoded picture of a file, upright and with square pixels.
///
/// docs/formats/descriptor.md describes how each format becomes a picture.
public struct Frame: Sendable {
  /// The width of the frame in pixels, after it was turned upright and its pixels were made square.
  public let width: Int
  public let height: Int
  /// The number of bits, 8 or 16, of each sample in the grey picture that the hash network gets
  /// (``measured``).
  public let bitsPerSample: Int
  /// The width of the upright frame before its pixels were made square.
  public let storedWidth: Int
  public let storedHeight: Int
  /// The reason why searches must not return this frame, or nil if they may. It comes from the
  /// frame's own attributes, or from those of its file.
  public let exclusion: Exclusion?
  /// The attributes of a DICOM frame.
  var attributes: DisplayAttributes?
  /// The notes of a frame that has no DICOM attributes.
  var ownNotes = FrameNotes()
  /// The way from measured values to greys, or nil if the pixels are ready for a screen.
  var grays: GrayPresentation?
  /// A function that returns the file's colours, or nil if ``shown`` has them.
  var colors: @Sendable () -> ShownImage? = { nil }
  var view: StandardView?
  /// Whether the frame is of a modality without a fixed scale, in which noise can fill the greys.
  var mayBeNoise = false
  /// Whether the frame counts as CT only because its values have the peaks of air and soft tissue.
  public internal(set) var isTakenForCT = false
  private let place: @Sendable () -> GrayImage
  private let render: @Sendable () -> ShownImage?
  private let windows: @Sendable () -> [GrayImage]?

  /// The frame as searches compare it, without differences that say nothing about the anatomy. The
  /// area that a DICOM display shutter hides is blanked. A Siemens mosaic (a grid of slices) is
  /// reduced to its middle slice. The picture is turned as for a patient who lies on the back. Each
  /// access computes the result anew.
  public var standardised: Frame {
    guard let view else { return self }
    return Frame(
      measured: view.apply(to: measured), Geometry(), exclusion: exclusion,
      shown: { render()?.planes.map(view.apply) }, windows: { windows()?.map(view.apply) })
  }

  /// Whether the frame is a grid of slices, of which ``standardised`` has only the middle one.
  public var isMosaic: Bool { view?.mosaic != nil }

  /// Whether ``standardised`` is the frame itself.
  public var isStandard: Bool { view == nil }

  /// The frame as the grey picture that the hash network gets. For CT it shows Hounsfield units
  /// through a fixed curve. Each access computes it.
  public var measured: GrayImage { place() }

  /// The frame with the file's colours and its window (the range of values shown from black to
  /// white), as the encoder and the check of pixels get it. No shutter covers it. It has the size
  /// of ``measured``. Each access computes it.
  public var shown: ShownImage { render() ?? ShownImage(measured) }

  /// The frame's pixel values before any window (a range of values shown from black to white)
  /// applies, such as Hounsfield units for CT. They are for a viewer that applies windows itself.
  /// Each access computes them.
  public var values: ValueImage { grays?.values ?? ValueImage(colors() ?? shown) }

  /// The frame's values after the file's VOI table, or nil if a window shows the frame.
  package var tableOutput: ValueImage? { grays?.tableOutput }

  /// The size of a stored pixel in square ones.
  package var pixelScale: (x: Double, y: Double) {
    (Double(width) / Double(storedWidth), Double(height) / Double(storedHeight))
  }

  /// What a viewer needs besides the pixels. Each access reads it from the attributes.
  package var notes: FrameNotes {
    attributes.map { FrameNotes($0, scale: pixelScale) } ?? ownNotes
  }

  /// Returns the frame as people see it (docs/reference/pictures.md). It has the size of
  /// ``measured``.
  ///
  /// - Parameter window: a window that replaces the file's window or table. Colours ignore it.
  package func presented(through window: ChosenWindow? = nil) -> ShownImage {
    let image = grays.map { ShownImage($0.picture(through: window)) } ?? screen(through: window)
    return notes.shutter?.apply(to: image) ?? image
  }

  private func screen(through window: ChosenWindow?) -> ShownImage {
    let own = values
    guard own.image.channels == 1, let display = window?.replacing(own.window).display else {
      return own.image
    }
    let levels = StoredValues.codes(own.image.samples, first: 0).map {
      GrayRange.level(fraction: display($0))
    }
    return ShownImage(width: width, height: height, channels: 1, bitsPerSample: 16, samples: levels)
  }

  /// The frame as the picture from which the encoder computes an embedding. For CT, its three
  /// channels show three fixed ranges of Hounsfield units; other frames are as in ``shown``.
  /// Each access computes it.
  public var encoderImage: ShownImage { windows().map(ShownImage.init(planes:)) ?? shown }

  /// Creates a frame from its pictures as they are stored.
  ///
  /// - Parameters:
  ///   - measured: the grey picture as stored, before the geometry applies.
  ///   - shown: the one or three channels as stored, or nil if they equal `measured`.
  init(
    measured: GrayImage, _ geometry: Geometry, exclusion: Exclusion?,
    shown: @escaping @Sendable () -> [GrayImage]? = { nil },
    windows: @escaping @Sendable () -> [GrayImage]? = { nil }
  ) {
    self.init(
      MeasuredImage(measured), geometry,
      exclusion: exclusion ?? (measured.isBlank ? .blank : nil), shown: shown, windows: windows)
  }

  /// Creates a frame whose grey picture may not be computed yet. The caller has checked whether it
  /// is blank.
  init(
    _ measured: MeasuredImage, _ geometry: Geometry, exclusion: Exclusion?,
    shown: @escaping @Sendable () -> [GrayImage]? = { nil },
    windows: @escaping @Sendable () -> [GrayImage]? = { nil }
  ) {
    let size = geometry.squaredSize(of: (measured.width, measured.height))
    (width, height) = geometry.isTurned ? (size.height, size.width) : size
    bitsPerSample = measured.bitsPerSample
    place = { geometry.apply(to: measured.image) }
    (storedWidth, storedHeight) =
      geometry.isTurned ? (measured.height, measured.width) : (measured.width, measured.height)
    self.exclusion = exclusion
    self.windows = { windows()?.map(geometry.apply) }
    render = { shown().map { ShownImage(planes: $0.map(geometry.apply)) } }
  }
}

/// A grey picture that is computed when it is first needed. Most slices of an upload never need it.
struct MeasuredImage: Sendable {
  let width: Int
  let height: Int
  let bitsPerSample: Int
  private let compute: @Sendable () -> GrayImage
  private let computed = Locked<GrayImage?>(nil)

  init(_ image: GrayImage) {
    self.init(width: image.width, height: image.height, bitsPerSample: image.bitsPerSample) {
      image
    }
  }

  init(width: Int, height: Int, bitsPerSample: Int, compute: @escaping @Sendable () -> GrayImage) {
    self.width = width
    self.height = height
    self.bitsPerSample = bitsPerSample
    self.compute = compute
  }

  var image: GrayImage {
    if let image = computed.withLock({ $0 }) { return image }
    let image = compute()
    computed.withLock { $0 = image }
    return image
  }
}

/// How stored pixels are placed on a screen.
struct Geometry: Sendable {
  /// The accepted shapes of pixels. No scanner has more oblong ones, so a header that states such a
  /// shape is ignored.
  private static let shapes = 1.0 / 20...20
  /// The longest side of a stretched picture. Beyond it, the other side shrinks instead.
  private static let maximumStretchedSide = 4096.0

  /// The height of a pixel divided by its width.
  var pixelShape = 1.0
  /// The orientation, from 1 to 8 as in EXIF.
  var orientation = 1

  var isTurned: Bool { (5...8).contains(orientation) }

  func apply(to image: GrayImage) -> GrayImage { upright(squared(image)) }

  private func squared(_ image: GrayImage) -> GrayImage {
    let size = squaredSize(of: (image.width, image.height))
    if size == (image.width, image.height) { return image }
    return Resampler.scaled(image, width: size.width, height: size.height)
  }

  func squaredSize(of image: (width: Int, height: Int)) -> (width: Int, height: Int) {
    guard Self.shapes.contains(pixelShape), abs(pixelShape - 1) > 0.01 else {
      return (image.width, image.height)
    }
    let width = Double(image.width) * max(1, 1 / pixelShape)
    let height = Double(image.height) * max(1, pixelShape)
    let stretched = pixelShape > 1 ? height : width
    let stored = Double(pixelShape > 1 ? image.height : image.width)
    let scale = min(1, max(Self.maximumStretchedSide, stored) / stretched)
    return (max(1, Int(width * scale + 0.5)), max(1, Int(height * scale + 0.5)))
  }

  func upright(_ image: GrayImage) -> GrayImage {
    // The index of the new upper left corner, and the steps to the right and downwards.
    let width = image.width
    let right = width - 1
    let bottom = (image.height - 1) * width
    let (start, across, down): (Int, Int, Int)
    switch orientation {
    case 2:
      start = right
      across = -1
      down = width
    case 3:
      start = right + bottom
      across = -1
      down = -width
    case 4:
      start = bottom
      across = 1
      down = -width
    case 5:
      start = 0
      across = width
      down = 1
    case 6:
      start = bottom
      across = -width
      down = 1
    case 7:
      start = right + bottom
      across = -width
      down = -1
    case 8:
      start = right
      across = width
      down = -1
    default: return image
    }
    let (newWidth, newHeight) = isTurned ? (image.height, width) : (width, image.height)
    let samples = image.samples
    let turned = [UInt16](unsafeUninitializedCapacity: samples.count) { out, initialized in
      for y in 0..<newHeight {
        for x in 0..<newWidth { out[y * newWidth + x] = samples[start + x * across + y * down] }
      }
      initialized = samples.count
    }
    return GrayImage(
      width: newWidth, height: newHeight, bitsPerSample: image.bitsPerSample, samples: turned)
  }
}

extension GrayImage {
  /// Whether all pixels are within 2 of 256 greys of the first. A small structure on a uniform
  /// background is not blank.
  var isBlank: Bool {
    let first = Int(samples[0])
    let tolerance = 2 * maximumValue / 255
    return samples.allSatisfy { abs(Int($0) - first) <= tolerance }
  }
}
