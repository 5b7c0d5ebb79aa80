// A module map cannot search the include path that pkg-config provides.
#include <firemq.h>
