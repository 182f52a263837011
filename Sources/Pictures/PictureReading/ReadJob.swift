import ImageEncoder
import Messages
import Similarity
import SiteMessages

/// A daemon's request to a confined reader: which frames of a file to decode, and what to compute
/// from them.
public struct ReadJob: Sendable {
  private(set) var request: ReaderRequest
  let model: HashModel?
  let encoder: EncoderModel?
  /// The size of the samples that it asks for.
  private var sampleBytes = 0

  /// Creates a job in which a confined reader decodes some frames of a file.
  ///
  /// - Parameters:
  ///   - choice: the frames to decode: the middle one, those to index for searches, or listed ones.
  ///   - frames: the indices of the frames from 0, if `choice` is `listed` or `samples`.
  ///   - model: the network that computes each frame's hash code and descriptor, or nil for none.
  ///   - previewSide: the longest side of a preview in pixels, or 0 for no preview.
  ///   - encoderInput: the kind of input that each frame gives, or nil if none is wanted.
  ///   - encodesAsShown: whether each frame gives a second input, ``Reading/Picture/shownInput``.
  ///   - withValues: whether the preview has the file's pixel values, without a display window.
  public init(
    _ choice: FrameChoice, frames: [UInt32] = [], model: HashModel? = nil, previewSide: Int = 0,
    encoderInput: EncoderInput? = nil, encodesAsShown: Bool = false, withValues: Bool = false
  ) {
    self.model = model
    encoder = nil
    request = ReaderRequest(
      choice: choice, frames: Set(frames).sorted(), withModel: model != nil,
      previewSide: UInt32(clamping: previewSide),
      encoderSide: UInt32(clamping: encoderInput?.side ?? 0),
      withValues: withValues, encodesAsShown: encodesAsShown)
    request.scaling = encoderInput?.scaling.map {
      InputScaling(
        side: UInt32($0.side), stretches: $0.stretches, filter: UInt32($0.filter.rawValue))
    }
  }

  /// Creates a job whose preview is the frame that a viewer has asked for.
  public init(_ wanted: GetFrameRequest) {
    self.init(
      wanted.frameNumber == 0 ? .middle : .listed,
      frames: wanted.frameNumber == 0 ? [] : [wanted.frameNumber - 1],
      previewSide: Int(wanted.side), withValues: wanted.withValues)
    request.throughTable = !wanted.isRaw
    request.isUncovered = wanted.isRaw
    request.windowCenter = wanted.windowCenter
    request.windowWidth = wanted.windowWidth
    request.windowFunction = wanted.windowFunction
  }

  /// Creates a job that returns the decompressed samples (pixel values) of DICOM frames.
  ///
  /// - Parameters:
  ///   - frames: the indices of the frames, from 0.
  ///   - sizeBytes: the size of the samples of all these frames together.
  ///   - keepsYBR: if true, a file in the colour space YBR_FULL or YBR_FULL_422 (luma and chroma)
  ///     yields YBR_FULL instead of RGB.
  public init(samplesOf frames: [UInt32], sizeBytes: Int, keepsYBR: Bool = false) {
    self.init(.samples, frames: frames)
    request.keepsYbr = keepsYBR
    sampleBytes = sizeBytes
  }

  /// Creates a job that returns a PNG or JPEG file with these boxes filled.
  init(painting boxes: [ReviewBox]) {
    self.init(.samples)
    request.pixels = PixelJob(task: .paint, boxes: boxes)
    // The largest picture has 512 MB of samples, and may not compress.
    sampleBytes = 1 << 30
  }

  init(_ encoder: EncoderModel) {
    model = nil
    self.encoder = encoder
    request = ReaderRequest(choice: .encoderInput, encoder: encoder.version)
  }

  /// The same job for a file that has the pixels of this frame only.
  func excerpt(ofFrame frame: Int) -> ReadJob {
    var job = self
    job.request.choice = .listed
    job.request.frames = [UInt32(frame)]
    job.request.isExcerpt = true
    return job
  }

  /// A rough upper bound of the processor time that the job's networks need for one frame.
  var networkSeconds: Double {
    Double(encoder?.configuration.multiplyAdds ?? 0) / 1e9 + (model?.passSeconds ?? 0)
  }

  /// Whether the job's input is no picture file, so that its format is not checked first.
  var takesAnyBytes: Bool { [.encoderInput, .document].contains(request.choice) }

  var maximumFrames: Int {
    request.choice == .indexed ? PictureReader.maximumIndexed : max(1, request.frames.count)
  }

  var encoderInputBytes: Int { 3 * Int(request.encoderSide) * Int(request.encoderSide) }
  var shownInputBytes: Int { request.encodesAsShown ? encoderInputBytes : 0 }

  var maximumBulkBytes: Int {
    if let sizes = encoder?.configuration { return 4 * sizes.tokenCount * sizes.width }
    if request.choice == .samples { return sampleBytes }
    // A preview has three channels of 16 bits.
    let previewBytes = 6 * Int(request.previewSide) * Int(request.previewSide)
    return maximumFrames * (encoderInputBytes + shownInputBytes) + previewBytes
  }

  /// Returns a copy of the job in which the reader computes ``Reading/pixelDigest``, the digest of
  /// a DICOM file's pixels, under `key`. The owner passes a secret key of its site.
  public func keyed(by key: [UInt8]) -> ReadJob {
    var job = self
    job.request.digestKey = key
    return job
  }
}

extension ReaderRequest {
  /// The kind of input that the request asks for, if any.
  var encoderInput: EncoderInput? {
    guard encoderSide > 0 else { return nil }
    let scaling = scaling.map {
      EncoderInput.Scaling(
        side: Int($0.side), stretches: $0.stretches,
        filter: EncoderInput.Filter(rawValue: Int($0.filter)) ?? .lanczos)
    }
    return EncoderInput(side: Int(encoderSide), scaling: scaling)
  }
}
