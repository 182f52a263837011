import Base
import Campaigns
import Enrollment
import Messages
import RPC

/// Moves model files to and from the registry at the key control entity.
public struct RegistryClient: Sendable {
  private let channel: Channel

  static let transfer = CallOptions(timeout: .seconds(300))

  public init(_ channel: Channel) { self.channel = channel }

  /// The file of the model whose version starts with these digits. For officers.
  public func file(startingWith digits: String) async throws -> [UInt8] {
    let status = try await channel.unary(ModelRegistryMethods.modelStatus, Empty(), Self.transfer)
    let model = try (status.catalog ?? ModelCatalog()).model(startingWith: digits)
    return try await channel.modelFile(model.version)
  }

  @discardableResult
  public func publish(_ file: [UInt8], record: [UInt8]) async throws -> RegisteredModel {
    try await publish(file, PublishModelHeader(record: record))
  }

  public func publish(_ file: [UInt8], as model: SearchModel) async throws {
    _ = try await publish(file, PublishModelHeader(searchModel: model))
  }

  private func publish(_ file: [UInt8], _ header: PublishModelHeader) async throws
    -> RegisteredModel
  {
    let call = try await channel.open(ModelRegistryMethods.publishModel, Self.transfer)
    try await call.send(header)
    try await call.send(bulk: file)
    try await call.finishSending()
    return try await call.receiveOnly()
  }
}

extension Channel {
  /// Fetches a model file and checks its digest.
  public func modelFile(
    _ version: String,
    with method: Method<ModelVersionRequest, ModelFileHeader> = ModelRegistryMethods.getModelFile
  ) async throws -> [UInt8] {
    let call = try await open(method, RegistryClient.transfer)
    try await call.sendLast(ModelVersionRequest(version: version))
    let size = try await call.receiveMessage()?.sizeBytes ?? 0
    let file = try await call.receiveBulk(count: size, maximum: ModelCatalog.maximumFileBytes)
    guard try await call.receive() == nil, try await offload({ sha256(file).hex }) == version else {
      throw RPCError.invalidModel(version, "its file has another digest")
    }
    return file
  }
}

extension RPCError {
  static func invalidModel(_ version: String, _ why: String) -> RPCError {
    RPCError(.invalidModel, "the model \(version.shortVersion) is refused: \(why)")
  }
}
