import Base
import Dicom

/// The pictures of a DICOM file.
struct DicomFile: FrameSource {
  let samples: DicomSamples
  let exclusion: Exclusion?
  private let rendering: DicomRendering
  private let isExcerpt: Bool

  let frameCount: Int
  var frameSpacing: Double? { rendering.frameSpacing }
  var places: [SlicePlace] { rendering.places }

  /// Parses the file, and checks the size of the picture and the length of the pixel data.
  ///
  /// - Parameter isExcerpt: the file has the pixels of one frame, which stand for any that is
  ///   asked.
  init(_ bytes: [UInt8], limits: ImageLimits = .default, isExcerpt: Bool = false) throws(ImageError)
  {
    let object: DicomObject
    do { object = try DicomObject(bytes, inflatedLimit: limits.maximumInflatedBytes) } catch {
      throw error == .truncated ? .truncated : .corrupt(error.description)
    }
    samples = try DicomSamples(isExcerpt ? object.withOneFrame : object, limits: limits)
    self.isExcerpt = isExcerpt
    frameCount = (StoredPixels(object.dataSet) ?? samples.stored).frames
    exclusion = Exclusion(object)
    rendering = try DicomRendering(object, samples, exclusion: exclusion)
  }

  func frame(_ index: Int) throws(ImageError) -> Frame {
    try rendering.frame(index, samples.decode(isExcerpt ? 0 : index))
  }

  func layers(_ index: Int) throws(ImageError) -> (Frame, layers: [ShownImage]) {
    var decoded = try samples.decodeAllBits(isExcerpt ? 0 : index)
    let hidden = samples.unusedBits(of: decoded)
    samples.dropUnusedBits(of: &decoded)
    let frame = try rendering.frame(index, decoded)
    let stored = samples.stored
    func layer(_ values: [UInt16]) -> ShownImage {
      ShownImage(
        width: stored.columns, height: stored.rows, channels: stored.samplesPerPixel,
        bitsPerSample: 16, samples: values)
    }
    // A palette may give a letter the colour of its background, and a modality table its grey.
    var layers = stored.photometric == "PALETTE COLOR" ? [frame.shown] : []
    let values = StoredValues(decoded.bytes, samples.format)
    if case .codes(let codes, _) = values {
      layers.append(layer(codes))
    } else {
      let range = GrayRange(black: values.extremes.lowerBound, white: values.extremes.upperBound)
      layers.append(layer(values.map(range.level)))
    }
    return (frame, layers + (hidden.map { [layer($0)] } ?? []))
  }

  /// Decodes all frames once, and returns their digest: the SHA-256 of their GMAC, which is much
  /// faster than SHA-256 alone. An attacker needs the key to make two pictures collide.
  func read(_ wanted: Set<Int>, key: [UInt8] = [], each: (Int, Frame) -> Void) throws(ImageError)
    -> [UInt8]
  {
    let stored = samples.stored
    let shape = [
      stored.rows, stored.columns, stored.samplesPerPixel, samples.format.bytes,
      samples.isSigned ? 1 : 0,
    ]
    let hasher = GMAC(key: sha256(key), nonce: Array(repeating: 0, count: AES256GCM.nonceBytes))
    shape.map { UInt32($0).littleEndian }.withUnsafeBytes { hasher.update($0) }
    for index in 0..<frameCount {
      let decoded = try samples.decode(index)
      decoded.bytes.withUnsafeBytes(hasher.update)
      if wanted.contains(index) { each(index, try rendering.frame(index, decoded)) }
    }
    return sha256(hasher.finalize())
  }
}
