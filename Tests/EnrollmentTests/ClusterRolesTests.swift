import CWire
import Enrollment
import Messages
import RPC
import Testing

@Suite struct ClusterRolesTests {
  private func mayCall(_ method: String) throws -> Set<Role> {
    Set(
      try Role.allCases.filter { role in
        let caller = try #require(Identity(cluster: "test", role: role, node: "n"))
        return PermissionTable.cluster.refusal(of: method, to: caller) == nil
      })
  }

  @Test func everyRoleMayCheckHealthAndOnlyOperatorsMayUseReflection() throws {
    for method in [HealthMethods.check.name, HealthMethods.watch.name] {
      #expect(try mayCall(method) == Set(Role.allCases))
    }
    for method in [
      ReflectionMethods.listMethods.name, ReflectionMethods.describeTypes.name,
      ReflectionMethods.methodMetrics.name,
    ] {
      #expect(try mayCall(method) == [.operator])
    }
  }

  @Test func rolesStartAfterTheRolesThatTheyCall() throws {
    #expect(Role.startOrder.first == [.keyControl])
    let order: [Role] = [.keyControl, .slave, .witness, .master, .imageOwner]
    let places = try order.map { role in
      try #require(Role.startOrder.firstIndex { $0.contains(role) })
    }
    #expect(places == places.sorted() && Set(places).count == order.count)
    #expect(Role.startOrder.joined().count == Role.allCases.count - 1)
    #expect(!Role.daemons.contains(.operator))
  }

  @Test func onlyRolesWithKeysFetchKeys() throws {
    for method in [KeyControlMethods.fetchKeys.name, KeyControlMethods.returnKeys.name] {
      let callers = try mayCall(method)
      #expect(callers.isSuperset(of: [.imageOwner, .master, .imageUser]))
      #expect(callers.isDisjoint(with: [.keyControl, .witness, .slave, .operator]))
    }
    #expect(
      try mayCall(KeyControlMethods.renew.name) == Set(Role.allCases).subtracting([.keyControl]))
  }

  /// No daemon serves the service Echo.
  @Test func theTableOfPermissionsHasExactlyTheMethodsOfTheSchemas() {
    var names: Set<String> = []
    for index in 0..<sfm_registered_method_count {
      let entry = sfm_registered_method_at(index).pointee
      if String(cString: entry.file) == "echo" { continue }
      names.insert(
        String(cString: entry.service.pointee.name) + "/" + String(cString: entry.method))
    }
    #expect(PermissionTable.cluster.methods == names)
  }
}
