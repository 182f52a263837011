import Messages
import Similarity

/// What a daemon wants to know about a file.
public struct ReadJob: Sendable {
  let request: ReaderRequest
  let models: [HashModel]

  /// - Parameters:
  ///   - frames: for the choices that list frames.
  ///   - previewSide: 0 asks for no preview.
  public init(
    _ choice: FrameChoice, frames: [UInt32] = [], models: [HashModel] = [], previewSide: Int = 0
  ) {
    self.models = models
    request = ReaderRequest(
      choice: choice, frames: Set(frames).sorted(), models: models.map(\.version),
      previewSide: UInt32(clamping: previewSide))
  }

  var maximumFrames: Int {
    request.choice == .indexed ? PictureReader.maximumIndexed : max(1, request.frames.count)
  }

  /// Three channels of 16 bits.
  var maximumPreviewBytes: Int { 6 * Int(request.previewSide) * Int(request.previewSide) }
}
