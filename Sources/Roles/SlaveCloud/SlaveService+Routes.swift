import Messages
import RPC

extension SlaveService {
  public func register(on router: inout Router) {
    Self.register(on: &router, slave: { self }, acceptNewDisk: {})
  }

  /// Registers the methods of a slave whose store may not be open yet.
  ///
  /// - Parameters:
  ///   - slave: returns the service, or throws the answer to the call.
  ///   - acceptNewDisk: makes a store in an empty folder that the slave has refused.
  static func register(
    on router: inout Router, slave: @escaping @Sendable () throws -> SlaveService,
    acceptNewDisk: @escaping @Sendable () async throws -> Void
  ) {
    router.streaming(SlaveCloudMethods.putShadow) { try await slave().putShadow($0) }
    router.streaming(SlaveCloudMethods.getShadow) { try await slave().getShadow($0) }
    router.unary(SlaveCloudMethods.deleteShadows) { request, context in
      let service = try slave()
      return try await service.changing(request.names, context) {
        try await service.delete($0, in: $1, by: context.identity.node)
      }
    }
    router.unary(SlaveCloudMethods.restoreShadows) { request, context in
      try await slave().changing(request.names, context) {
        ShadowNames(names: try await $1.trash.restore($0))
      }
    }
    router.streaming(SlaveCloudMethods.putBlocks) { try await slave().putBlocks($0) }
    router.streaming(SlaveCloudMethods.getBlock) { try await slave().getBlock($0) }
    router.unary(SlaveCloudMethods.listBlocks) { request, _ in
      try slave().blocks.list(after: request.key)
    }
    router.unary(SlaveCloudMethods.listShadows) { request, _ in try slave().list(request) }
    router.unary(SlaveCloudMethods.startScrub) { request, _ in
      if request.isNewDisk { try await acceptNewDisk() } else { try slave().startScrub() }
      return Empty()
    }
    router.unary(SlaveCloudMethods.slaveStatus) { _, context in
      try await slave().status(for: context)
    }
    router.unary(SlaveCloudMethods.keepMark) { mark, context in
      try await slave().keep(mark, context)
      return Empty()
    }
  }
}
