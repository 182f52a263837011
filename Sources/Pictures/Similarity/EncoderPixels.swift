import ImageEncoder
import Imaging

extension EncoderInput {
  /// Returns a picture as this input: 8-bit samples in the shape [3][side][side].
  public func pixels(of image: ShownImage) -> [UInt8] {
    guard let scaling else { return image.fitted(side: side) }
    let kernel: Resampler.Kernel =
      switch scaling.filter {
      case .lanczos: .lanczos
      case .bilinear: .bilinear
      case .bicubic: .bicubic
      }
    let size = scaling.size(of: (image.width, image.height))
    let bytes = image.planes.flatMap {
      Resampler.centre(side, of: $0, scaledTo: size, by: kernel).samples.map { UInt8($0) }
    }
    return image.channels == 3 ? bytes : bytes + bytes + bytes
  }

  /// Returns the part of a picture that this input shows, or nil if it is the fitted picture.
  fileprivate func window(in size: RegionQuery.Size) -> EncodedPicture.Window? {
    guard let scaled = scaling?.size(of: size) else { return nil }
    func range(_ whole: Int, scaledTo count: Int) -> Range<Double> {
      let share = Double(whole) / Double(max(size.width, size.height))
      let first = (1 - share) / 2 + share * Double((count - side) / 2) / Double(count)
      return first..<first + share * Double(side) / Double(count)
    }
    return EncodedPicture.Window(
      across: range(size.width, scaledTo: scaled.width),
      down: range(size.height, scaledTo: scaled.height))
  }
}

extension EncoderInput.Scaling {
  /// The size of a scaled picture. The library transformers rounds the longer side down.
  fileprivate func size(of size: RegionQuery.Size) -> RegionQuery.Size {
    let shorter = min(size.width, size.height)
    return stretches ? (side, side) : (side * size.width / shorter, side * size.height / shorter)
  }
}

extension EncodedPicture {
  /// The part of a picture that the patches cover, in fractions of the square in which the whole
  /// picture is centred. Boxes and cells of all encoders are measured in that square.
  struct Window: Sendable {
    let across: Range<Double>
    let down: Range<Double>
  }

  /// Returns this output with the place of its patches, so that regions can be compared.
  ///
  /// - Parameter size: the size of the picture from which `input` was made.
  public func showing(_ input: EncoderInput, of size: RegionQuery.Size) -> EncodedPicture {
    var placed = self
    placed.window = input.window(in: size)
    return placed
  }

  /// Whether the patches cover a part of this rectangle.
  func covers(across: Range<Double>, down: Range<Double>) -> Bool {
    window.map { $0.across.overlaps(across) && $0.down.overlaps(down) } ?? true
  }
}
