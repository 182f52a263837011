import ImageEncoder
import Messages
import Similarity

/// What a daemon wants to know about a file.
public struct ReadJob: Sendable {
  private(set) var request: ReaderRequest
  let model: HashModel?
  let encoder: EncoderModel?
  /// The size of the samples that it asks for.
  private var sampleBytes = 0

  /// - Parameters:
  ///   - frames: for the choices that list frames.
  ///   - previewSide: 0 asks for no preview.
  ///   - encoderSide: 0 asks for no input of an encoder.
  public init(
    _ choice: FrameChoice, frames: [UInt32] = [], model: HashModel? = nil, previewSide: Int = 0,
    encoderSide: Int = 0, encodesAsShown: Bool = false, withValues: Bool = false
  ) {
    (self.model, encoder) = (model, nil)
    request = ReaderRequest(
      choice: choice, frames: Set(frames).sorted(), withModel: model != nil,
      previewSide: UInt32(clamping: previewSide), encoderSide: UInt32(clamping: encoderSide),
      withValues: withValues, encodesAsShown: encodesAsShown)
  }

  /// Asks for the decompressed samples of DICOM frames, which have this size together.
  public init(samplesOf frames: [UInt32], sizeBytes: Int, keepsYBR: Bool = false) {
    self.init(.samples, frames: frames)
    request.keepsYbr = keepsYBR
    sampleBytes = sizeBytes
  }

  init(_ encoder: EncoderModel) {
    (model, self.encoder) = (nil, encoder)
    request = ReaderRequest(choice: .encoderInput, encoder: encoder.version)
  }

  /// The same job for a file that has the pixels of this frame only.
  func excerpt(ofFrame frame: Int) -> ReadJob {
    var job = self
    (job.request.choice, job.request.frames, job.request.isExcerpt) = (
      .listed, [UInt32(frame)], true
    )
    return job
  }

  /// The processor time of its networks for one frame, at most about.
  var networkSeconds: Double {
    Double(encoder?.configuration.multiplyAdds ?? 0) / 1e9 + (model?.passSeconds ?? 0)
  }

  var maximumFrames: Int {
    request.choice == .indexed ? PictureReader.maximumIndexed : max(1, request.frames.count)
  }

  var encoderInputBytes: Int { 3 * Int(request.encoderSide) * Int(request.encoderSide) }

  var maximumBulkBytes: Int {
    if let sizes = encoder?.configuration { return 4 * sizes.tokenCount * sizes.width }
    if request.choice == .samples { return sampleBytes }
    // A preview has three channels of 16 bits.
    return maximumFrames * encoderInputBytes + 6 * Int(request.previewSide)
      * Int(request.previewSide)
  }

  /// The same job, with the site's key for the pixel digest.
  public func keyed(by key: [UInt8]) -> ReadJob {
    var job = self
    job.request.digestKey = key
    return job
  }
}
