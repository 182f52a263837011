import Base
import DeepHash
import Glibc
import Imaging

/// An error that says why a file cannot be used as the hash model.
public enum HashModelError: Error, Equatable, Sendable, CustomStringConvertible {
  /// The file does not exist, is not a regular file, is too large, or cannot be read.
  case unreadable(path: String, reason: String)
  case notANetwork(path: String, NetworkError)
  /// The file has a valid network, but one that the archive cannot use, for example because of the
  /// length of its hash codes.
  case unsuitable(path: String, reason: String)

  public var description: String {
    switch self {
    case .unreadable(let path, let reason): "cannot read the model \(path): \(reason)"
    case .notANetwork(let path, let error): "\(path) is not a valid model: \(error)"
    case .unsuitable(let path, let reason): "the model \(path) cannot be used: \(reason)"
    }
  }
}

/// Everything that is computed from a picture for the search index.
public struct PictureDescription: Sendable {
  public let code: HashCode
  public let descriptor: Descriptor
  /// Whether the picture is almost uniform. Such pictures all look alike.
  public let isNearlyConstant: Bool
  /// The picture fitted into a square of 128 pixels, from which its code and descriptor were
  /// computed.
  public let canvas: GrayImage
}

/// The network that computes the hash code and the content part of the descriptor.
public struct HashModel: Sendable {
  /// The model's version: the SHA-256 of its file in hexadecimal.
  public let version: String
  /// The name of the model's code space. Codes and descriptors of one code space can be compared,
  /// even if different networks made them. A model without a code space gets one of its own.
  public let codeSpace: String
  /// The bytes of the model file, which the daemon sends to its confined readers.
  package let file: [UInt8]
  /// The processor time of the network for one picture on this machine, roughly.
  package let passSeconds: Double
  private let network: HashNetwork
  /// Side of the network's input in pixels.
  private let side: Int

  static let maximumFileBytes = 1 << 30

  /// The length of the model's hash codes: 8, 16, 32 or 64.
  public var codeBits: Int { network.configuration.bits }

  /// Whether the network's input can be computed from a copy of a picture that was fitted into a
  /// square of 128 pixels. If so, that copy gets the same hash code and descriptor as the original.
  public var readsCanvas: Bool { ModelInput.canvasSide % side == 0 }

  /// The number by which a stored code names this model: the first 8 bytes of its version.
  public var id: UInt64 { UInt64(version.prefix(16), radix: 16) ?? 0 }

  /// Reads and checks the hash model in a safetensors file. Blocks the calling thread.
  public init(path: String) throws(HashModelError) {
    try self.init(safetensors: try Self.read(path), name: path)
  }

  /// Loads the hash model from the bytes of a safetensors file, and checks that it suits searches.
  ///
  /// - Parameter name: the name of the file in error messages.
  public init(safetensors bytes: [UInt8], name: String) throws(HashModelError) {
    do throws(NetworkError) {
      network = try HashNetwork(safetensors: bytes)
    } catch {
      throw .notANetwork(path: name, error)
    }
    func unsuitable(_ reason: String) -> HashModelError { .unsuitable(path: name, reason: reason) }
    let configuration = network.configuration
    guard configuration.channels == 1 else {
      throw unsuitable("it takes \(configuration.channels) channels, but pictures are grey")
    }
    let metadata = (try? Safetensors(bytes: bytes))?.metadata ?? [:]
    if let heads = metadata[ModelField.heads] {
      throw unsuitable(
        "it has several heads (\(heads)): extract one with 'sfmedir-learn model compact --bits'")
    }
    guard [8, 16, 32, 64].contains(configuration.bits) else {
      throw unsuitable("its codes have \(configuration.bits) bits, not 8, 16, 32 or 64")
    }
    let said = metadata[ModelField.side]
    guard let side = said.map({ Int($0) }) ?? ModelInput.defaultSide,
      ModelInput.sides.contains(side)
    else {
      throw unsuitable("its pictures have '\(said ?? "")' pixels a side, not 32 to 512")
    }
    self.side = side
    let test = (0..<side * side).map { Float($0 % 7) / 6 }
    let start = Self.threadSeconds
    guard let outputs = try? network.forward(batch: test, count: 1, height: side, width: side),
      outputs.allSatisfy(\.isFinite)
    else { throw unsuitable("its outputs are not finite numbers: the file is damaged") }
    file = bytes
    passSeconds = Self.threadSeconds - start
    version = sha256(bytes).hex
    codeSpace = metadata[ModelField.codeSpace] ?? "model-\(version.prefix(16))"
  }

  /// Computes a picture's hash code and descriptor. This runs the network, so do not call it on an
  /// event loop.
  public func description(of image: GrayImage) -> PictureDescription {
    let fitted = FittedPicture(image)
    return description(
      canvas: fitted.canvas, outputs: outputs(of: image, canvas: fitted.canvas),
      isNearlyConstant: fitted.isNearlyConstant)
  }

  /// Computes a picture's hash code and descriptor without running the hash network again.
  ///
  /// - Parameters:
  ///   - canvas: the picture fitted into a square of 128 pixels.
  ///   - outputs: the network's outputs for the picture, one for each bit of the code.
  ///   - isNearlyConstant: whether the picture is almost uniform. It is copied to the result.
  package func description(canvas: GrayImage, outputs: [Float], isNearlyConstant: Bool)
    -> PictureDescription
  {
    let code = HashCode(outputs: outputs)
    let appearance = ThumbnailMap.format.quantized(
      ThumbnailMap.format.projected(Thumbnail.values(of: canvas.fractions)))
    return PictureDescription(
      code: code,
      descriptor: Descriptor(
        appearance: appearance[...], content: Descriptor.content(ofOutputs: outputs)),
      isNearlyConstant: isNearlyConstant, canvas: canvas)
  }

  /// Computes a picture's hash code and descriptor, and the query that searches for it.
  public func query(for image: GrayImage) -> (PictureDescription, DescriptorQuery) {
    let description = description(of: image)
    return (description, DescriptorQuery(description))
  }

  /// Runs the hash network on a picture, and returns one real number for each bit of the hash code;
  /// its sign gives the bit. `canvas` is the same picture fitted into a square of 128 pixels.
  package func outputs(of image: GrayImage, canvas: GrayImage) -> [Float] {
    // The default canvas is already fitted. A side that does not divide it needs its own canvas.
    let source = readsCanvas ? canvas : image
    do throws(NetworkError) {
      return try network.forward(
        batch: ModelInput.pixels(source, side: side), count: 1, height: side, width: side)
    } catch {
      preconditionFailure("a \(side) x \(side) picture was refused by the network: \(error)")
    }
  }

  private static var threadSeconds: Double {
    var time = timespec()
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
    return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
  }

  private static func read(_ path: String) throws(HashModelError) -> [UInt8] {
    do throws(DiskError) {
      return try Runtime.disk.read(path, maximumBytes: maximumFileBytes)
    } catch {
      throw .unreadable(path: path, reason: error.reason)
    }
  }
}
