part of '../firemq.dart';

/// The version of the C library. Loads the library, which is `FIREMQ_LIBRARY` or else the one on
/// the system's library path. Throws [UnsupportedError] if that fails.
final String libraryVersion = _Arena.scope((arena) {
  if (sizeOf<IntPtr>() != 8 || !(Platform.isLinux || Platform.isMacOS)) {
    throw UnsupportedError('FireMQ requires 64-bit Linux or macOS');
  }
  final name = Platform.isMacOS ? 'libfiremq.dylib' : 'libfiremq.so';
  final path = Platform.environment['FIREMQ_LIBRARY'] ?? name;
  // @Native finds only global symbols, and DynamicLibrary.open loads them as local.
  const rtldNow = 2;
  final rtldGlobal = Platform.isMacOS ? 0x8 : 0x100;
  c.dlerror(); // resolving this symbol after the failure would clear the error
  if (c.dlopen(arena.text(path).data, rtldNow | rtldGlobal) == nullptr) {
    throw UnsupportedError(
      'cannot load the FireMQ C library: ${c.dlerror().text}; '
      'install it, or set FIREMQ_LIBRARY to the path of $name',
    );
  }
  return c.firemq_version().text;
});

/// Dart_PostInteger(port, value), which as a callback sends the error's address to the port that is
/// its context. A NativeCallable would crash the process if its isolate ended during a call.
final c.Callback _postToPort = () {
  var entry = NativeApi.initializeApiDLData.cast<_DartApi>().ref.functions;
  while (entry.ref.name.text != 'Dart_PostInteger') {
    entry += 1;
  }
  return entry.ref.function;
}();

/// The function table of dart_api_dl.h.
final class _DartApi extends Struct {
  @Int()
  external int major, minor;
  external Pointer<_DartApiEntry> functions;
}

final class _DartApiEntry extends Struct {
  external Pointer<Uint8> name;
  external c.Callback function;
}
