import Base
import ImageEncoder
import Inference
import Messages
import PictureReading
import RPC
import Similarity

/// The network with which a daemon computes embeddings. It runs in the confined readers, or on an
/// inference server.
public final class PictureEncoder: Sendable {
  private enum Engine {
    case embedded(EncoderModel)
    case served(ServedEncoder)
  }

  public let name: String
  /// The encoder's version in hexadecimal: the SHA-256 of its model file or, for an inference
  /// server, of the description of the served model.
  public let version: String
  public let spread: Double
  public let input: EncoderInput
  private let engine: Engine
  /// The error of the last check of the inference server, if it has failed.
  private let failure = Locked<InferenceError?>(nil)
  /// Bounds the threads and the memory that a slow server can take.
  private let requests = AdmissionGate(name: "inferences", places: 8, bytes: 1, queueLimit: 256)

  private static let querySeconds = 5
  private static let backgroundSeconds = 30

  /// The number by which records name this encoder: the first 64 bits of its version, but never 0.
  public var id: UInt64 { max(1, UInt64(version.prefix(16), radix: 16) ?? 0) }
  /// The network that the confined readers run, or nil if an inference server runs it.
  public var embedded: EncoderModel? {
    if case .embedded(let model) = engine { model } else { nil }
  }
  /// The reason why the inference server cannot be used now, or nil. No picture is sent to the
  /// server while it has a problem.
  public var problem: InferenceError? { failure.withLock { $0 } }

  public init(_ model: EncoderModel) {
    name = model.configuration.name
    version = model.version
    spread = model.configuration.spread
    input = model.configuration.input
    engine = .embedded(model)
  }

  public init(_ server: ServedEncoder) {
    name = server.name
    version = server.version
    spread = server.spread
    input = EncoderInput(side: server.side)
    engine = .served(server)
  }

  /// Reads an encoder from a file that `sfmedir admin model fetch` has written. Blocks on the disk.
  public static func reading(_ path: String) throws(EncoderError) -> PictureEncoder {
    do {
      let file = try Runtime.disk.read(path, maximumBytes: EncoderModel.maximumBytes)
      return try ServedEncoder.recognizes(file)
        ? PictureEncoder(ServedEncoder(file: file)) : PictureEncoder(EncoderModel(file: file))
    } catch {
      throw .unreadable("the encoder \(path) cannot be used: \(error)")
    }
  }

  /// Starts a worker that checks the inference server every 5 seconds. Does nothing for an encoder
  /// without a server.
  func watch(on workers: Workers, named name: String) {
    guard embedded == nil else { return }
    workers.start(Worker(name, every: .seconds(5))) { [self] in
      let hasFailed = problem != nil
      try await verify(seconds: Self.backgroundSeconds, isQuick: !hasFailed)
      return .idle
    }
  }

  /// Checks the inference server, if there is one. Throws ``InferenceError`` if it cannot be
  /// reached or has another model.
  public func verify(isQuick: Bool = false) async throws {
    try await verify(seconds: Self.backgroundSeconds, isQuick: isQuick)
  }

  private func verify(seconds: Int, isQuick: Bool) async throws {
    guard case .served(let server) = engine else { return }
    let error: InferenceError? = await blocking {
      do throws(InferenceError) { try server.verify(seconds: seconds, isQuick: isQuick) } catch {
        return error
      }
      return nil
    }
    // Two pictures that fit do not outweigh another one that has not.
    if error != nil || !isQuick { failure.withLock { $0 = error } }
    if let error { throw error }
  }

  /// Computes the embedding of a query's picture. Returns nil if the network or its server fails.
  ///
  /// - Parameters:
  ///   - input: the picture's 8-bit samples, in the shape [3][side][side].
  ///   - readers: the sandboxed processes that run the network, unless an inference server does.
  ///   - caller: the member whose share of the queue is used, or nil for the daemon's own work.
  public func encode(query input: [UInt8], by readers: ReaderPool, for caller: Identity?)
    async throws
    -> EncodedPicture?
  {
    switch engine {
    case .embedded(let model): return try await readers.encode(input, with: model, for: caller)
    case .served(let server):
      return try? await requests.run(for: caller) { [self] in
        if let problem { throw problem }
        async let picture = blocking { try server.encode(input, seconds: Self.querySeconds) }
        try await verify(seconds: Self.querySeconds, isQuick: true)
        return try await picture
      }
    }
  }

  /// Runs the encoder on a stored picture. Call ``verify(isQuick:)`` before the result is stored.
  func encode(stored input: [UInt8], by readers: ReaderPool) async throws -> EncodedPicture {
    switch engine {
    case .embedded(let model):
      let picture = try await readers.encode(input, with: model, for: nil, inBackground: true)
      guard let picture else { throw EncoderError.uselessOutput }
      return picture
    case .served(let server):
      if let problem { throw problem }
      try Task.checkCancellation()
      return try await blocking { try server.encode(input, seconds: Self.backgroundSeconds) }
    }
  }
}
